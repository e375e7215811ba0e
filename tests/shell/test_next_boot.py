"""The facts about the next boot count only what a boot would read."""

import pytest

from bundlegen.bundle.install_script import CALL, build_install_script

UNITS = "/etc/systemd/system"
VENDOR_UNITS = "/usr/local/lib/systemd/system"
SWAP_FILE = "put /etc/fstab '/swap-1.img none swap sw 0 0'"
NETWORKD = "put /etc/systemd/network/a.network Address=10.0.0.6/24"
KEYFILE = "/etc/NetworkManager/system-connections/a.nmconnection"
IFCFG = "/etc/sysconfig/network-scripts/ifcfg-a"
# Each scenario gets empty directories of its own.
RUN_SCENARIOS = """
put() { mkdir -p "${1%/*}" && printf '%s\\n' "${@:2}" > "$1"; }
mask() { mkdir -p /etc/systemd/system && ln -s /dev/null "/etc/systemd/system/$1"; }
ip() { echo 'inet 10.0.0.6/24 scope global'; }
print_runtime_unit() { :; }; get_mount_info() { :; }; is_active_only_until_reboot() { return 1; }
is_swap_tolerated() { return 1; }
verdict() { run_checks "$1"; get_verdict_label 0 label; echo "${label}"; }
CONF+=([ADDRESS]=10.0.0.6 [DATA_DIR]=/var/lib/etcd)
for scenario in "${@:2}"; do
  rm -rf /etc/{fstab,rc.local,net*,Net*,sys*} /usr/local/lib/systemd /run/{sysctl.d,systemd/{gen*,network}}
  (eval "${scenario}"; echo "$(eval "$1")")
done
"""
SWAP = {
    ":": "ok",
    SWAP_FILE: "warning",
    f"{SWAP_FILE}; mask dev-sda3.swap": "warning",
    f"{SWAP_FILE}; mask 'swap\\x2d1.img.swap'": "ok",
    f"{SWAP_FILE}; mask swap.target": "ok",
    "put /etc/fstab 'UUID=ab none swap sw'; mask 'dev-disk-by\\x2duuid-ab.swap'": "ok",
    f"put {VENDOR_UNITS}/swap.target.wants/a.swap '[Swap]'": "warning",
    f"put {VENDOR_UNITS}/swap.target.wants/a.swap '[Swap]'; mask a.swap": "ok",
    f"put {UNITS}/multi-user.target.wants/a.swap '[Swap]'; mask swap.target": "warning",
    f"put {UNITS}/multi-user.target.wants/zramswap.service '[Unit]'": "warning",
    "put /etc/systemd/zram-generator.conf '[zram0]'": "warning",
    "put /etc/systemd/zram-generator.conf '[zram0]' 'mount-point = /tmp'": "ok",
    "put /usr/local/lib/systemd/zram-generator.conf '[zram0]'; put /etc/systemd/zram-generator.conf": "ok",
    "put /run/systemd/generator.late/swap.target.wants/dev-sda3.swap '[Swap]'": "warning",
    "put /etc/rc.local 'swapon /swap.img'": "unknown",
    "put /etc/rc.local '# swapon /swap.img'": "ok",
}
ADDRESS = {
    ":": "warning",
    "put /etc/netplan/a.yaml '  addresses: [10.0.0.6/24]'": "ok",
    "put /etc/netplan/a.yaml.bak '  addresses: [10.0.0.6/24]'": "warning",
    "put /etc/netplan/a.yaml '  # addresses: [10.0.0.6/24]'": "warning",
    "put /etc/netplan/a.yaml '  nameservers: {addresses: [10.0.0.6]}' '  - 110.0.0.6/8'": "warning",
    "put /run/systemd/network/a.network Address=10.0.0.6/24": "warning",
    f"{NETWORKD}; put {UNITS}/multi-user.target.wants/systemd-networkd.service x": "ok",
    f"{NETWORKD}; mask systemd-networkd.service": "unknown",
    "put /etc/network/interfaces.d/a 'address 10.0.0.6'": "warning",
    "put /etc/network/interfaces.d/a 'address 10.0.0.6'; put /etc/network/interfaces 'source interfaces*'": "warning",
    "put /etc/network/d/a 'address 10.0.0.6'; put /etc/network/interfaces 'source-directory d'": "ok",
    "put /etc/network/d/a.old 'address 10.0.0.6'; put /etc/network/interfaces 'source-directory d'": "warning",
    f"put {KEYFILE} address1=10.0.0.6/24,10.0.0.1": "ok",
    f"put {KEYFILE} address1=10.0.0.7/24,10.0.0.6": "warning",
    f"put {KEYFILE} address1=10.0.0.6/24 autoconnect=false": "warning",
    f"put {IFCFG} IPADDR=10.0.0.6": "ok",
    f"put {IFCFG}.rpmsave IPADDR=10.0.0.6": "warning",
    f"put {IFCFG} IPADDR=10.0.0.6 ONBOOT=no": "warning",
}
SYSCTL = {
    "put /etc/sysctl.d/a.conf 'kernel.panic = 10'": "10",
    "put /etc/sysctl.d/a.conf kernel.panic=10; put /etc/sysctl.d/b.conf -kernel/panic=0": "0",
    "put /etc/sysctl.d/a.conf '#kernel.panic=10'; put /run/sysctl.d/b.conf kernel.panic=10": "",
}


@pytest.mark.parametrize(
    ("call", "table"),
    [("verdict swap", SWAP), ("verdict boot", ADDRESS), ("print_sysctl_at_boot kernel.panic", SYSCTL)],
    ids=["swap", "address", "sysctl"],
)
def test_only_what_a_boot_reads_counts(host, call, table):
    host.write("/root/facts.sh", build_install_script().decode().removesuffix(CALL) + RUN_SCENARIOS)
    result = host.execute("/bin/bash", "/root/facts.sh", call, *table)
    assert result.stderr == ""
    assert dict(zip(table, result.stdout.splitlines(), strict=True)) == table
