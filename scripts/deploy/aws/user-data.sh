# Installs and starts vault-redirector. user-data.tf puts the variables in front of this script.
# shellcheck shell=bash disable=SC2154
set -euo pipefail
umask 022
PATH=$PATH:/usr/local/bin:/snap/bin
die() { echo "vault-redirector: $*" >&2; exit 1; }

case ${package_url%%\?*} in
  *.deb) format=deb manager=apt-get environment=/etc/default group=ssl-cert cli=awscli ;;
  *) format=rpm manager=dnf environment=/etc/sysconfig group=vault-redirector-keys cli=awscli2 ;;
esac
command -v $manager >/dev/null || die "package_url is a .$format, but this image has no $manager"

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
packages=("$scratch/vault-redirector.$format")
curl -fsSL --globoff --retry 8 --retry-connrefused -o "${packages[0]}" "$package_url"
sha256sum --check --status <<<"$package_sha256  ${packages[0]}" ||
  die "the download does not match package_sha256; nothing was installed"
command -v aws >/dev/null || packages+=("$cli")
if [ $format = deb ]; then
  # At the first boot, another apt may hold the locks. `update` has no option to wait.
  for _ in {1..30}; do apt-get -q update && break; sleep 5; done
  DEBIAN_FRONTEND=noninteractive apt-get -qy -o DPkg::Lock::Timeout=300 \
    -o DPkg::Options::=--force-confold install --no-install-recommends "${packages[@]}"
else
  dnf -y install "${packages[@]}"
fi

printf '%s\n' "$settings" >$environment/vault-redirector
[ -z "$vault_ca" ] || printf '%s\n' "$vault_ca" >/etc/vault-redirector/ca.pem
install -D -m 755 /dev/stdin /usr/local/sbin/vault-redirector-fetch-secret <<<"$fetch_secret"

# These are not copied from the package's examples: minimal images leave out /usr/share/doc.
cd /etc/systemd/system
install -D -m 644 /dev/stdin vault-redirector.service.d/aws.conf <<END
[Service]
TimeoutStopSec=90s
# "+" runs only this command as root, outside the sandbox. After a failure, "-" starts the service
# with the previous secret. The unit's own check is moved behind it.
ExecStartPre=
ExecStartPre=-+/usr/local/sbin/vault-redirector-fetch-secret $secret_arn $group \$OPTIONS
ExecStartPre=-/usr/bin/vault-redirector --check-config \$OPTIONS
END
units=(vault-redirector.socket vault-redirector.service)
if [ "$passthrough" = true ]; then
  units=(vault-redirector-passthrough.socket "${units[@]}") # A running service takes no new socket.
  cat >vault-redirector-passthrough.socket <<END
[Socket]
ListenStream=8082
FileDescriptorName=passthrough
Service=vault-redirector.service
TriggerLimitIntervalSec=1min
TriggerLimitBurst=100
[Install]
WantedBy=sockets.target
END
fi
systemctl daemon-reload
systemctl stop "${units[@]}" # In case this host has run it before.
systemctl enable --now "${units[@]}"
