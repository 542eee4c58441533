# For Amazon Linux 2023 and RHEL 9. scripts/packaging/repack builds this on Debian, which has no
# systemd macros, from files that are already compiled and stripped.

# These distributions have no group ssl-cert. The name must differ from the unit's: systemd gives
# that one to the dynamic user and its group.
%global key_group vault-redirector-keys

%global __os_install_post %{nil}
%global _build_id_links none
%global _binary_payload w9.zstdio
# Reproducible bytes.
%global _buildhost reproducible
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name:           vault-redirector
Version:        %{package_version}
Release:        1
Summary:        Redirects clients of HashiCorp Vault or OpenBao to the active node
License:        MIT AND Apache-2.0 AND Apache-2.0 WITH Swift-exception AND Apache-2.0 WITH LLVM-exception AND BSD-3-Clause AND Unicode-3.0 AND GPL-3.0-or-later WITH GCC-exception-3.1
URL:            %{package_url}
Group:          System Environment/Daemons
Packager:       %{package_maintainer}
# rpmbuild adds the libraries by soname, so libcurl-minimal does as well as libcurl.
Requires(pre):  /usr/sbin/groupadd
# For the unit's ExecReload=.
Requires:       /usr/bin/kill
Requires:       /usr/bin/test
Recommends:     ca-certificates
# For vault-redirector-pause.
Recommends:     /usr/bin/curl

%description
A Vault cluster has one active node. This server answers each HTTP(S) request
with a redirect to it, and learns from Consul, or from the nodes themselves,
which one that is.

%install
cp -a %{_sourcedir}/etc %{_sourcedir}/usr %{buildroot}
cd %{buildroot}
install -D -m 644 usr/share/doc/%{name}/examples/%{name}.env etc/sysconfig/%{name}
mkdir -p usr/share/licenses/%{name}
(cd usr/share/doc/%{name} && mv copyright Apache-* GPL-* ../../licenses/%{name})
find etc usr/lib/systemd usr/lib/tmpfiles.d usr/share/doc/%{name}/examples -type f -exec sed -i \
  -e 's/ssl-cert/%{key_group}/g' -e 's,/etc/default/,/etc/sysconfig/,g' {} +

%pre
# rpm overwrites a file that belongs to no package, such as the Python program's unit. The Debian
# package's preinst does the same as this, and explains the exceptions.
unit=/usr/lib/systemd/system/%{name}.service
copy=/etc/systemd/system/%{name}.service
is_ours() {
  grep -qx 'Description=Redirects Vault clients to the active node' $unit &&
    grep -q '^ExecStart=/usr/bin/' $unit
}
is_overridden() { [ -e $copy ] && [ "$(realpath $copy)" != "$(realpath $unit)" ]; }
if [ "$1" = 1 ] && [ -f $unit ] && ! is_ours && ! is_overridden; then
  mkdir -p /etc/systemd/system && cp -p $unit $copy.new~ && mv -f $copy.new~ $copy || exit 1
  echo "%{name}: copied your $unit to $copy; %{name}-setup now needs --force"
fi
groupadd --system --force %{key_group}

# Installing enables nothing: a certificate must be there first.
%post
if [ -d /run/systemd/system ]; then
  systemd-tmpfiles --create %{name}.conf || :
  systemctl daemon-reload || :
  # The restart of an upgrade must not load what a killed set-up or renewal has left. On a stopped
  # host, the recovery would start the units.
  if systemctl --quiet is-active %{name}.service; then
    systemctl start %{name}-recover.service || :
  fi
fi

%preun
# Also at an upgrade: the next package may be an older one that lacks these units, and a running
# timer fails when its unit is gone. The service's restart starts the timer again.
if [ -d /run/systemd/system ]; then
  systemctl stop %{name}-follow.timer %{name}-follow.service || :
fi
# The sockets stop first, also those that set-up has written: they would start the service again.
if [ "$1" = 0 ] && [ -d /run/systemd/system ]; then
  sockets=$(systemctl show --value --property=TriggeredBy %{name}.service) || :
  for unit in $sockets %{name}.service; do systemctl disable --now "$unit" || :; done
fi
# This comes after the service's stop, which may write the file.
rm -f /run/%{name}.refusals || :

# An upgrade restarts the service, and never the socket, where clients wait meanwhile.
%postun
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  [ "$1" = 0 ] || systemctl try-restart vault-redirector.service || :
fi

%files
%dir /etc/%{name}
%config(noreplace) /etc/sysconfig/%{name}
/usr/bin/%{name}
/usr/bin/%{name}-diagnose
/usr/bin/%{name}-install-certificate
/usr/bin/%{name}-pause
/usr/bin/%{name}-setup
/usr/lib/%{name}
/usr/lib/systemd/system/%{name}.*
/usr/lib/systemd/system/%{name}-follow.*
/usr/lib/systemd/system/%{name}-recover.service
/usr/lib/systemd/system/sockets.target.wants/%{name}-recover.service
/usr/lib/systemd/system-preset/90-%{name}.preset
/usr/lib/tmpfiles.d/%{name}.conf
/usr/share/bash-completion
/usr/share/fish
/usr/share/zsh
%doc /usr/share/doc/%{name}
%doc /usr/share/man/man8/%{name}*.8.gz
%license /usr/share/licenses/%{name}

%changelog
* %{package_date} %{package_maintainer} - %{version}-1
- See docs/changelog.md.
