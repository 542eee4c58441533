"""How soon a new server answers, and how much memory it has while no client is connected."""

import json
import subprocess

from benchmarks.bench import servers
from benchmarks.bench.figures import Row
from benchmarks.bench.scenarios import Bench


class Start:
    """From fork to first answer over TLS, and to first 307: ours finds its node meanwhile."""

    title = "start to first answer"

    def run(self, bench: Bench) -> list[Row]:
        setting, kinds = bench.setting(tls_only=True), bench.default_kinds()
        first = [Row(self.title, kind.name, "ms") for kind in kinds]
        redirect = [Row("start to first 307", kind.name, "ms") for kind in kinds]
        bench.alternate(
            self.title, list(zip(kinds, first, redirect)),
            lambda each: self._measure(bench, setting, *each))
        return first + redirect

    @staticmethod
    def _measure(bench: Bench, setting: servers.Setting, kind: type, first: Row, redirect: Row):
        server = kind(setting)
        done = subprocess.run(
            [bench.clients.program("probe"), str(server.tls_port), bench.clients.request,
             str(server.setting.cores[0]), *map(str, server.commands()[-1])],
            env=server.surroundings(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
            text=True, timeout=60)
        if done.returncode:
            raise RuntimeError(f"{kind.name} did not start: {done.stderr}")
        times = json.loads(done.stdout)
        first.values.append(times["first"])
        redirect.values.append(times["redirect"])


class AtRest:
    """Memory of a new server that listens with TLS, and has answered once."""

    title = "resident, nobody connected"

    def run(self, bench: Bench) -> list[Row]:
        names = {"Rss": self.title, "Anonymous": "anonymous, nobody connected"}
        rows = {
            (name, kind): Row(title, kind.name, "MiB")
            for name, title in names.items() for kind in bench.default_kinds()}

        def measure(kind: type):
            with kind(bench.setting(tls_only=True)) as server:
                for name in names:
                    rows[name, kind].values.append(server.memory(name) / 2**20)

        # Which pages are mapped together depends on the random addresses of each start.
        bench.alternate(self.title, bench.default_kinds(), measure)
        return list(rows.values())
