#!/usr/bin/env bash
# Installs what the tests of scripts/deploy/aws need, in .tools. Those tests run it themselves.
set -euo pipefail
# shellcheck source=scripts/lib/install.sh
. "$(dirname "$0")/install.sh"

install_conda aws
# moto brings many packages, which must not replace those that the scenarios use.
python_tools=$root/.tools/moto
PYTHONPATH=$python_tools install_python 'moto[server]==5.2.7'
