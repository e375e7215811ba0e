# shellcheck shell=bash
# The help texts.

readonly INSTALLER_HELP='Usage: bundlegen-apply DIRECTORY [VERB] [OPTIONS]   with the bundle in a change directory
       bundlegen-apply VERB [OPTIONS]               with the installed change
       sh HOST.run [-- VERB [OPTIONS]]              on a host without bundlegen-apply

Install and manage the etcd member on this host. The default verb is install.

Verbs:
  install      Run the preflight checks, install the files, start etcd and check its health.
  preflight    Run the preflight checks without changing anything.
  plan         Show what install would change, without changing anything.
  health       Check the member and its cluster. Also installed as bundlegen-health.
  snapshot     Save a snapshot of this member in the format of etcdctl. Works while etcd is down.
  etcdctl      Run etcdctl with all remaining arguments. Also installed as bundlegen-etcdctl.
  maintain     Reclaim space in the database. Also installed as bundlegen-maintain.
  shutdown     Hand over leadership and stop etcd. Run by bundlegen-shutdown.service.
  vote         Wait until a new member may vote. Run by bundlegen-vote.service.
  prepare      Before the downtime of a restore: run its checks, and on a new machine install
               the binaries, images and certificates. A rollback of the restore keeps them.
  stop         Stop etcd on this host, as the first step of a restore. With --local, any bundle
               stops kubelet and etcd until "systemctl start kubelet" or the next boot.
  rejoin       Re-create this member from the other members. Its data is moved aside, never deleted.
  rollback     Roll back the change made by this bundle, unless a later change is installed.
               The copy of the installer on the host rolls back the most recent change.
  uninstall    Roll back all changes. The etcd data is moved aside, never deleted.
  report       Write HOST.report.txt for bundlegen diagnose in the current directory. Works on any
               machine. With "pki.keys: host", it also does what enroll does.
  enroll       With "pki.keys: host", generate new private keys on this host, and write the public
               keys to HOST.enroll.json in the current directory.
  identify     Show which host this bundle is for. Exits with 0 on that host and 10 on any other.

Verbs for golden images:
  bake         Install the files into an image that is being built, without starting anything.
  hygiene      Check that an image contains no keys, machine identity or other traces of a host.
  firstboot    Set up a clone at its first boot. Run by bundlegen-firstboot.service.

General options:
  --write-back            Copy the receipts to receipts/ next to the bundle, even if the run fails or
                          changes nothing. report and enroll write their file next to the bundle.
                          This is the default if bundlegen-apply is given a directory.
  --ignore NAME           Treat a failure of the check NAME as a warning. May be repeated.
  --wait SECONDS          How long to wait for etcd (default: 300 for install, 0 for health).
  --payload FILE          Take missing binaries and images from FILE: payload.tar.gz, base.run or another bundle.
                          Such files are also found next to the bundle, in the current directory and in
                          /usr/local/lib/bundlegen.
  --images FILE           Like --payload, but search no directories.
  --unlock-file FILE      Read the unlock code from FILE instead of standard input or the terminal.
                          The host remembers a code that has worked, until it is uninstalled.
  --root DIR              Operate on the directory tree DIR (an absolute path) instead of the
                          running system.
  --expect-data STATE     Refuse unless the data on this host is still as its report described it
                          (install, stop, uninstall, rejoin, snapshot). STATE is one of these:
                            none                           no readable data, and etcd is not serving
                            CLUSTERID:MEMBERID             data with these IDs, in hexadecimal
                            CLUSTERID:MEMBERID:TERM:INDEX  also at this position, and without a leader
  --json                  Print one JSON document on standard output (health, preflight, hygiene).
  --help                  Show this help. "health --help" and "maintain --help" describe those verbs.

Options for install, preflight and plan:
  --snapshot FILE         The snapshot to restore. By default, a *.db file is searched for next to
                          the bundle, in the current directory and among the snapshots on this host.
                          A bundle that was built without a snapshot requires this option.
  --control-planes-ready  Confirm that all API servers have their new client certificate. Required
                          in the second round of a CA rotation, unless receipts showed that.
  --accept-downtime       Confirm that the cluster may be unavailable during an immediate CA
                          rotation, or while the quota of a full database is raised.
  --no-snapshot           Skip the snapshot that some changes take first (install and maintain).

Options for health:
  --before-reboot         Look for known obstacles to a reboot, and require that the cluster can
                          spare this member.
  --cluster               Require that every member responds and that all members agree.
  --scheduled             With --cluster, only warn about what a reboot or a change on another host
                          can cause, and fail if the backups have lapsed. The timer uses this.
  --no-hash               With --cluster, do not compare the data of the members.
  --full-hash             Compare the current data even if it exceeds 32 MiB. Implies --cluster.
                          The cluster applies no write while the members scan their databases.
  --metrics PATH.prom     Also write the results to a metrics file for node-exporter.
  --report FILE           Also write a support report with versions and logs, but no secrets.

Options for snapshot:
  --output PATH.db        Write the snapshot to this new file. The default is a timestamped file in
                          /var/lib/bundlegen/CLUSTER/snapshots.
  --data-dir DIR          Save the etcd data in DIR (an absolute path) instead of this member.
  --without-wal           Save only the database file, if the WAL is damaged or gone. The newest
                          writes may be missing.
  --onto FILE             Apply the WAL to this earlier snapshot of the cluster, if the database
                          file is damaged or gone.
  --scheduled             Write the snapshot to the directory set under "backup" in the
                          specification, and delete the oldest scheduled snapshots there.

Options for stop:
  --local                 Change no file, and prepare no restore.
  --accept-downtime       With --local, stop a running member even if the others cannot spare it.
  --yes                   Do not ask on a terminal before stopping a serving member.

Options for rejoin:
  --accept-loss           Proceed although this member has committed writes that the others lack.

Options for rollback and uninstall:
  --to CHANGE             Roll back every change after CHANGE. Shows the impact and asks for
                          confirmation (rollback only).
  --yes                   Do not ask for confirmation. rollback asks with --to. On a terminal, the
                          installer also asks before it stops a serving member or undoes a restore.
  --no-etcd               Leave no etcd on this host, not even one that ran here before bundlegen
                          (uninstall only).
  --local                 Clear this machine without changing the cluster, and move any etcd data
                          aside. Use it for a clone or for outdated data (uninstall only).

Options for bake and hygiene:
  --check                 Make bake run the hygiene check instead of installing anything.
  --allow PATH            Allow this file or directory in the image. May be repeated (hygiene only).

Exit status:
  0   Success, or nothing to do.
  2   Usage error.
  10  The bundle is for another host.
  11  A preflight check failed.
  12  The bundle is damaged.
  13  The run failed. The host was rolled back unless the output reports otherwise.
  14  etcd is unhealthy.
  15  Another run is in progress, or etcd is defragmenting.'

readonly HEALTH_HELP='NAME
  bundlegen-health - check the health of the local etcd member and its cluster

SYNOPSIS
  bundlegen-health [OPTIONS]

DESCRIPTION
  Reports work that is running or unfinished on this host. Then checks the host, the local member
  and the other members. Changes nothing.
  A warning reports a problem that does not stop etcd yet, and does not affect the exit status.

OPTIONS
  --wait SECONDS          Wait up to this long for etcd to become healthy (default: 0). On a clone,
                          bundlegen-health also waits for the first boot.
  --before-reboot         Fail on a known obstacle to the next start, or unless the other members
                          keep the quorum meanwhile. Implies --cluster. It cannot prove that
                          this host will boot. It takes the cluster lock, so reboot at once.
  --accept-downtime       With --before-reboot, accept that a cluster of one or two members is
                          unavailable during the reboot.
  --ignore NAME           Treat a failure of the check NAME as a warning. May be repeated.
  --cluster               Require that every member responds and that all members agree.
  --scheduled             With --cluster, only warn about what a reboot or a change on another host
                          can cause, and fail if the backups have lapsed. The timer uses this.
  --no-hash               With --cluster, do not compare the data of the members.
  --full-hash             Compare the current data even if it exceeds 32 MiB. Implies --cluster.
                          The cluster applies no write while the members scan their databases.
  --metrics PATH.prom     Also write the results to a metrics file for node-exporter.
  --report FILE           Also write a support report: health, versions, units, mounts, recent logs
                          and receipts. It contains no private keys and no data from etcd.
  --json                  Print one JSON document on standard output.

EXIT STATUS
  0   Healthy. Without --cluster, this includes a running member that is waiting for its peers.
  2   Usage error.
  13  The support report could not be written.
  14  Unhealthy or, with --before-reboot, a check forbids a reboot.

FILES
  /var/lib/bundlegen/CLUSTER/bundle/
      The installed copy of the installer and its settings.'

readonly MAINTAIN_HELP='NAME
  bundlegen-maintain - reclaim space in the database of the local etcd member

SYNOPSIS
  bundlegen-maintain [OPTIONS]

DESCRIPTION
  Compacts the history if the database is nearly full, defragments the local member, and clears the
  NOSPACE alarm once all members have room. Run it on every host, in any order or all at once. The
  members take turns, and a leader hands over its leadership first.

  etcd keeps running and voting, but the requests of its clients wait until it has finished. kubelet
  is suspended meanwhile, so that its liveness probe cannot end etcd. If this version of etcd can
  corrupt its database in a defragmentation, a snapshot is saved first.

OPTIONS
  --scheduled             Do nothing unless there is enough space to gain. Leave kubelet alone, and
                          refuse a defragmentation that may outlast its probe. The timer uses this.
  --no-snapshot           Do not save a snapshot first.
  --accept-downtime       Proceed even if the other members do not form a quorum. The cluster is
                          then unavailable until the defragmentation has finished.
  --wait SECONDS          How long to wait for the cluster lock (default: 900).

EXIT STATUS
  0   Success, or nothing to do.
  2   Usage error.
  11  Maintenance is not safe now.
  14  A request failed, the database is still too large, or a member that may be full is down.
  15  Another run or a defragmentation is in progress, on this host or on another.'

# Prints the help text for a verb. Only `health` and `maintain` have texts of their own.
# Arguments: verb.
print_verb_help() {
  local verb=$1
  if [[ ${verb} == health ]]; then
    printf '%s\n' "${HEALTH_HELP}"
  elif [[ ${verb} == maintain ]]; then
    printf '%s\n' "${MAINTAIN_HELP}"
  else
    printf '%s\n' "${INSTALLER_HELP}"
  fi
}
