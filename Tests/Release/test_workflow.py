"""What can be checked of the GitHub workflow and the Dockerfile without running them."""

import re
import subprocess

from harness.certs import REPOSITORY
from support import one, said


def test_actionlint_finds_nothing():
    actionlint = REPOSITORY / ".tools/actionlint/bin/actionlint"
    subprocess.run([actionlint, REPOSITORY / ".github/workflows/ci.yml"], check=True)


def test_every_tier_runs_nightly_and_before_a_release() -> None:
    workflow = (REPOSITORY / ".github/workflows/ci.yml").read_text()
    test_job, release_job = workflow.split("\n  release:\n")
    [step] = [step for step in test_job.split("\n      - ") if "scripts/test --all" in step]
    assert "if: github.event_name == 'schedule' || github.ref_type == 'tag'" in step
    assert "- cron:" in workflow
    assert "needs: test\n" in release_job


def test_each_architecture_is_tested_before_its_upload():
    workflow = (REPOSITORY / ".github/workflows/ci.yml").read_text()
    job = workflow.split("\n  release:\n")[1]
    assert "fail-fast: false" in job
    assert re.findall(r"scripts/[\w-]+|upload-artifact", job) == [
        "scripts/release", "scripts/test", "scripts/test-release", "upload-artifact"]


def test_github_would_rename_no_file(release):
    assert [path.name for path in release.iterdir() if re.search(r"[^\w.-]", path.name)] == []


def test_the_dockerfile_names_real_files_and_every_library(release):
    text = (REPOSITORY / "scripts/packaging/Dockerfile").read_text()
    assert all((REPOSITORY / path).exists() for path in re.findall(r"scripts/[\w/]+", text))
    depends = said("dpkg-deb", "--field", one(release, "vault-redirector_*.deb"), "Depends")
    assert set(re.findall(r"\blib\w+", depends)) - {"libc6"} <= set(text.split())
