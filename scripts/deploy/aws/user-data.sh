# Installs and starts vault-redirector. user-data.tf puts the variables in front of this script.
# shellcheck shell=bash disable=SC2154
set -euo pipefail
umask 022
PATH=$PATH:/usr/local/bin:/snap/bin
die() { echo "vault-redirector: $*" >&2; exit 1; }

case ${package_url%%\?*} in
  *.deb) format=deb manager=apt-get group=ssl-cert cli=awscli ;;
  *) format=rpm manager=dnf group=vault-redirector-keys cli=awscli2 ;;
esac
command -v $manager >/dev/null || die "package_url is a .$format, but this image has no $manager"

# At the first boot, another program, such as the SSM agent, may hold the package manager's lock.
# snapd and a new IAM policy may not be ready either.
retry() {
  for _ in {1..30}; do
    "$@" && return
    sleep 5
  done
  return 1
}

install_package() {
  if [ $format = deb ]; then
    retry apt-get -q update || true # One broken repository need not stop the installation.
    DEBIAN_FRONTEND=noninteractive apt-get -qy -o DPkg::Lock::Timeout=300 \
      -o DPkg::Options::=--force-confold install --no-install-recommends "$1"
  else
    retry dnf -y install "$1"
  fi
}

need_aws_cli() {
  command -v aws >/dev/null && return
  install_package $cli && return
  # Ubuntu 24.04 has it only as a snap.
  command -v snap >/dev/null && retry snap install aws-cli --classic && return
  die "cannot install the AWS CLI as the package $cli or as a snap; use an image that has it"
}

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
package=$scratch/vault-redirector.$format
if [[ $package_url == s3://* ]]; then
  need_aws_cli
  region=$(cut -d: -f4 <<<"$secret_arn")
  HOME=/root retry aws s3 cp --only-show-errors --region "$region" "$package_url" "$package" ||
    die "cannot download package_url; check that it exists, and that the role has iam_policy"
else
  curl -fsSL --globoff --retry 8 --retry-connrefused -o "$package" "$package_url" ||
    die "cannot download package_url; check that it exists, needs no credentials, and has not expired"
fi
sha256sum --check --status <<<"$package_sha256  $package" ||
  die "the download does not match package_sha256, and was not installed"
need_aws_cli
install_package "$package"

# Set-up reads the settings and the CA, and gives them to the service only if they work. The service
# itself reads just the variables that set-up does not carry over.
requested=/etc/vault-redirector/aws-setup.env
environment=/etc/vault-redirector/aws.env
fetch=/usr/local/sbin/vault-redirector-fetch-secret
previous=$(cat $environment 2>/dev/null) || true
printf '%s\n' "$settings" >$requested
grep -vE '^(VAULT|BAO|CONSUL)_' $requested >$environment || true
[ -z "$vault_ca" ] || install -m 600 /dev/stdin /etc/vault-redirector/aws-ca.pem <<<"$vault_ca"
install -D -m 755 /dev/stdin $fetch <<<"$fetch_secret"

cd /etc/systemd/system
install -D -m 644 /dev/stdin vault-redirector.service.d/aws.conf <<END
[Service]
EnvironmentFile=$environment
# "+" runs only this command as root, outside the sandbox. After a failure, "-" starts the service
# with the previous secret. The unit's own check is moved behind it.
ExecStartPre=
ExecStartPre=-+$fetch $secret_arn $group \$OPTIONS
ExecStartPre=-/usr/bin/vault-redirector --check-config \$OPTIONS
END
setup="/usr/bin/vault-redirector-setup --balancer nlb --port 8080 --force"
[ "$passthrough" = false ] || setup+=" --passthrough-listen :8082"
cat >vault-redirector-aws.service <<END
# Repeats set-up until it succeeds: the secret, a token or Vault may come later.
[Unit]
After=network-online.target
[Service]
Type=oneshot
EnvironmentFile=$requested
ExecStartPre=-$fetch $secret_arn $group
ExecStart=$setup
ExecStartPost=/bin/systemctl disable %n
Restart=on-failure
RestartSec=15s
[Install]
WantedBy=multi-user.target
END
systemctl daemon-reload
before=$(systemctl show -p InvocationID vault-redirector)
since=$(date +%s)
systemctl enable vault-redirector-aws
status=0
systemctl restart vault-redirector-aws ||
  status=failed:$(systemctl show -p ExecMainStatus --value vault-redirector-aws)
journalctl -u vault-redirector-aws -o cat --since "@$since" --no-pager
again="vault-redirector-aws.service tries again every 15 s"
if [ "$status" = failed:75 ]; then
  echo "vault-redirector: installed, but without a target or a pin; $again"
elif [ "$status" != 0 ]; then
  systemctl -q is-active vault-redirector || die "set-up failed; $again"
  # Settings that were refused must not reach a running service later.
  systemctl disable --now vault-redirector-aws
  die "set-up failed; see its last line above"
fi
# Set-up does not know when the other variables have changed.
[ "$(cat $environment)" = "$previous" ] ||
  [ "$(systemctl show -p InvocationID vault-redirector)" != "$before" ] ||
  systemctl restart vault-redirector
