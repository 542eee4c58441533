#!/bin/bash
# Usage: vault-redirector-fetch-secret ARN GROUP [OPTIONS...], in the environment of the service.
# Chain and key stay in one file, so that one rename replaces both.
set -euo pipefail
umask 077
PATH=$PATH:/snap/bin
# With Consul, a pin is refused without the probes, which set-up adds after the first secret.
unset VAULT_REDIRECTOR_CLUSTER_ID
file=/etc/vault-redirector/secret.pem
trap 'rm -f $file.new' EXIT
keep() { echo "<3>secret not installed: $*; $file is unchanged" >&2; exit 1; }

# Clients wait in the socket meanwhile, so the time is limited.
HOME=/root timeout 15 aws secretsmanager get-secret-value --secret-id "$1" \
  --region "$(cut -d: -f4 <<<"$1")" --query SecretString --output text | cat >$file.new ||
  keep "cannot read $1 from Secrets Manager"
chgrp "$2" $file.new
chmod 640 $file.new
report=$(VAULT_REDIRECTOR_CERT_PATH=$file.new vault-redirector --check-config "${@:3}" 2>&1) || {
  echo "$report" >&2
  keep "--check-config failed (the secret must be PEM text with the chain and its key)"
}
# As in a reload, only what is worse than the previous file is refused. A start follows, which would
# serve a certificate before it is valid, so this cannot wait for one.
report=$(VAULT_REDIRECTOR_CERT_PATH=$file.new vault-redirector --check-replacement $file "${@:3}" 2>&1) ||
  echo "$report" >&2
case ${report##*$'\n'} in
  'renewal: install') ;;
  'renewal: wait') keep "it is not valid yet (restart again once it is)" ;;
  *) keep "--check-replacement failed (correct the secret, or move the file away to override)" ;;
esac
sync $file.new
mv $file.new $file
echo "secret installed: $1"
