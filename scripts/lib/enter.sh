# enter.sh SYSTEM PACKAGE COMMAND...: makes this directory the root, installs the package there, and
# runs the command in the repository. scripts/test-in starts this in new mount and PID namespaces.
set -euo pipefail
. "$(dirname "$0")/install.sh"
[ $$ = 1 ] || die "needs namespaces of its own: run scripts/test-in"
system=$1 package=$2
shift 2

mount --bind "$system" "$system"
cd "$system"
mkdir -p repository
mount --bind "$root" repository
# The programs that were unpacked for the host need the host's libraries.
mkdir -p opt/tools repository/.tools/bin
mount --bind opt/tools repository/.tools/bin
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
mount -t tmpfs -o mode=755 tmpfs run
cp "$package" run/package.deb
cp --remove-destination /etc/hosts /etc/resolv.conf etc/
# No package may start a service.
printf '#!/bin/sh\nexit 101\n' >usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d

# After a chroot, the kernel would refuse the user namespaces that some scenarios need.
pivot_root . mnt
umount --lazy /mnt
cd /repository

# What a machine for development has, and a minimal Debian lacks.
install_packages ca-certificates gcc git libc6-dev netbase procps
quietly dpkg --install /run/package.deb
# No exec: this shell is process 1, and has to collect orphans.
REDIRECTOR_BINARY=/usr/bin/vault-redirector "$@"
