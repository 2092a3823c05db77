// Generates docs/reference/files.md. test/docs/reference.test.ts checks that no path of src/env/paths.ts is missing.

import { getCurrentFormat, type StoredKind } from '../../../src/env/formats.ts';
import * as paths from '../../../src/env/paths.ts';
import { FORMAT_PROPERTY, PROPERTY_SET_ID } from '../../../src/pacemaker/cib.ts';
import { SHUNNING_DROP_IN_FILES } from '../../../src/shunning/drop-ins.ts';
import { BINARY, PROGRAMS } from '../../binary/programs.ts';
import { DROP_INS, ENABLED_UNITS, OTHER_UNITS } from '../../deb/contents.ts';
import { code, definitions, page, table } from './markdown.ts';

type Row = readonly [purpose: string, ...paths: string[]];

const GROUPS: Readonly<Record<string, readonly Row[]>> = {
  Configuration: [
    ['The configuration directory.', paths.SETTINGS_DIR],
    ['The [configuration file](settings.md). It contains no secrets.', paths.SETUP_YAML_FILE],
    [
      'Passwords and secret options of the fence devices, readable only by root.',
      paths.BMC_PASSWORD_FILE,
      paths.SECOND_FENCE_PASSWORD_FILE,
      paths.FENCE_OPTIONS_FILE,
      paths.SECOND_FENCE_OPTIONS_FILE,
    ],
    ['The prefix of the files that hold webhook URLs.', paths.WEBHOOK_FILE_PREFIX],
    ['Programs that receive notifications.', paths.NOTIFICATION_SCRIPTS_DIR],
    ['[Simulated faults](agents.md#simulated-faults).', paths.SIMULATED_FAULTS_DIR],
    ['Keeps unattended-upgrades from upgrading the cluster services.', '/etc/apt/apt.conf.d/52ganeti-ha'],
    ['Keeps needrestart from restarting the cluster services.', '/etc/needrestart/conf.d/ganeti-ha.conf'],
    [
      'Drop-ins that exist only while a node is [shunned](../how-to/agents.md#shun-a-failed-node).',
      ...SHUNNING_DROP_IN_FILES,
    ],
    ['Sends notifications while there is no master or no quorum.', '/etc/cron.d/ganeti-ha-notify'],
    ['Rotates the logs.', '/etc/logrotate.d/ganeti-ha'],
    ['Links to the [hooks](ganeti-interfaces.md#hooks).', paths.HOOKS_DIR],
    ['The DRBD helper of an armed cluster.', paths.DRBD_HELPER_PATH, '/etc/modprobe.d/zz-ganeti-ha.conf'],
    [
      'Scripts that detect and repair hardware faults.',
      '/etc/ganeti/node-diagnose-commands',
      '/etc/ganeti/node-repair-commands',
    ],
  ],
  'Files of other packages': [
    [
      'The master agent appends four lines, from `# BEGIN ganeti-ha` to `# END ganeti-ha`, on each node that becomes the master.',
      '/etc/default/ganeti',
    ],
    [
      'The maintenance daemon adds the ACL entry `user:gnt-masterd:--x` on the master, except in observe mode. Ganeti can still open each certificate, but no longer loads all of them for each call to a node, which took most of the CPU time of a job. When you remove the package, the entry becomes `r-x`.',
      paths.CA_DIRECTORY,
    ],
    [
      'Setup writes the configuration and the key of a Corosync cluster that it has created. The configuration changes when you add or remove a node.',
      '/etc/corosync/corosync.conf',
      '/etc/corosync/authkey',
    ],
    [
      'Setup creates the certificates for a quorum device. The second directory is on the quorum device itself.',
      '/etc/corosync/qdevice/net/nssdb',
      '/etc/corosync/qnetd/nssdb',
    ],
    [
      'Setup stores the secret options of its fence devices here, readable only by root.',
      paths.CIB_SECRETS_DIR,
    ],
    ['Setup creates this key if the cluster has remote nodes.', '/etc/pacemaker/authkey'],
    ['Setup sets `SBD_WATCHDOG_TIMEOUT` and `SBD_OPTS` if you use a watchdog.', '/etc/default/sbd'],
    ['Setup offers to add missing names, in lines marked `#gnt-ha-setup`.', '/etc/hosts'],
  ],
  'Log files': [
    ['The log directory.', paths.OWN_LOG_DIR],
    ['The log of the maintenance daemon.', paths.MAINTD_LOG_FILE],
    ['The output of setup after `gnt-node add` or `gnt-node remove`.', paths.SETUP_LOG_FILE],
    [
      'The output of a rolling reboot or upgrade that continues in the background.',
      paths.ROLLING_MAINTENANCE_LOG_FILE,
    ],
    ['The event log, shown by `gnt-ha report --log`.', paths.EVENT_LOG_FILE, paths.ROTATED_EVENT_LOG_FILE],
    ['The timings of each rehearsal.', paths.REHEARSAL_LOG_FILE],
  ],
  'Persistent state': [
    [
      'The state directory. A damaged file, or one from a newer version, is saved here as `FILE.kept-NUMBER`.',
      paths.OWN_STATE_DIR,
    ],
    ['What setup last applied on this node.', paths.LAST_APPLIED_SETUP_FILE],
    ['Recent failures and notifications, copied to each master candidate.', paths.FAILURE_LOGBOOK_FILE],
    [
      'Hardware fault reports and the results of repair commands.',
      paths.INCIDENT_REPORTS_FILE,
      paths.NODE_REPAIRS_DIR,
    ],
    ['The DRBD volumes that this node has used alone.', paths.DRBD_STATE_FILE],
    [
      'Records that a newer Ganeti configuration lists this node as offline.',
      paths.OWN_NODE_MARKED_OFFLINE_FILE,
    ],
    ['A switchover has drained the job queue.', paths.QUEUE_DRAINED_FILE],
    ['The shunned nodes.', paths.SHUNNED_NODES_FILE],
  ],
  'Package files': [
    [
      'The binary, and the links through which its programs are called.',
      ...[BINARY, ...PROGRAMS].map((path) => `/${path}`),
    ],
    ['The fence agent that delays fencing, for example during a pause.', '/usr/sbin/fence_ganeti_wait'],
    ['This documentation, which `gnt-ha why CODE` reads.', paths.DOCS_DIR, paths.REASON_CODE_DOCS_DIR],
    [
      'A commented example configuration and its JSON Schema.',
      paths.SETUP_EXAMPLE_FILE,
      '/usr/share/ganeti-ha/setup.schema.json',
    ],
    [
      'Ends the jobs of a node after `daemon-util stop-master`. In a master failover, it runs `ensure-dirs` only once, and waits up to ten seconds for the new ssconf.',
      paths.DAEMON_UTIL_HOOK_PATH,
    ],
    ['The scripts that the programs of ganeti-ha start.', paths.SCRIPTS_DIR],
    ['The hook programs.', paths.SHIPPED_HOOKS_DIR],
    [
      'A wrapper that `drbdsetup` calls. In an armed cluster it keeps the fencing policy on each disk, and retries a refused promotion once the mirror has connected.',
      '/usr/sbin/drbdsetup-84',
    ],
    [
      'Helpers that keep fencing passwords out of program arguments.',
      paths.BMC_PASSWORD_SCRIPT_PATH,
      paths.SECOND_FENCE_PASSWORD_SCRIPT_PATH,
      paths.IPMITOOL_WRAPPER_PATH,
      paths.SNMP_WRAPPER_PATH,
    ],
    ['The out-of-band program for shunning.', paths.SHUN_PROGRAM_PATH],
    ['Prometheus alert rules and the Grafana dashboard.', '/usr/share/ganeti-ha/monitoring'],
  ],
  'Runtime state': [
    [
      'Records that the resource is started on this node.',
      paths.NODE_RESOURCE_STARTED_FILE,
      paths.MASTER_STARTED_MARKER_FILE,
      paths.PROMOTABLE_RESOURCE_STARTED_FILE,
    ],
    [
      'The progress of a change of master.',
      paths.MASTER_STARTING_MARKER_FILE,
      paths.GANETI_DIRS_ENSURED_FILE,
      paths.LAST_MASTER_FAILOVER_FILE,
      paths.CANDIDATES_UNAWARE_OF_MASTER_FILE,
      paths.MASTER_STEPPED_DOWN_FILE,
      paths.MANUAL_MASTER_FAILOVER_FILE,
      paths.MASTER_IP_MISSING_FILE,
      paths.FAILED_MASTER_START_FILE,
      paths.SWITCHOVER_BEGUN_FILE,
    ],
    ['When `gnt-ha resume --accept-old-config` was run.', paths.OLD_GANETI_CONFIG_ACCEPTED_AT_FILE],
    [
      'Allows luxid and wconfd to start without a vote.',
      paths.NO_VOTING_SHELL_FRAGMENT_FILE,
      paths.NO_VOTING_ENV_FILE,
      '/run/systemd/system/ganeti-*.d/zz-ganeti-ha.conf',
    ],
    ['Records that the local confd serves an outdated configuration.', paths.CONFD_CONFIG_STALE_SINCE_FILE],
    ['Since when the primary network or a daemon has been failing.', paths.PROBED_FAULT_FILE],
    ['The instances that were last known to be protected.', paths.PROTECTED_INSTANCES_FILE],
    [
      'The locks of the storage probes and of the queries to fence devices.',
      paths.STORAGE_PROBE_LOCKS_DIR,
      paths.FENCE_QUERY_LOCKS_DIR,
    ],
    ['The OSDs and the Ceph clients of each node, on each master candidate.', paths.CEPH_OWNERS_FILE],
    ["What has been read of Ganeti's finished jobs.", paths.FINISHED_JOBS_FILE],
    ['The last published promotion score.', paths.PROMOTION_SCORE_FILE],
    [
      'Records that the node or its Pacemaker is shutting down.',
      paths.HOST_SHUTTING_DOWN_FILE,
      paths.PACEMAKER_STOPPING_FILE,
    ],
    [
      'Observations of the nodes, with their times.',
      paths.LOCAL_FENCING_HISTORY_FILE,
      paths.LAST_IDLE_NODE_PASS_FILE,
      paths.CLOCK_OFFSET_FILE,
      paths.FENCE_QUERY_FAILURES_FILE,
      paths.NODE_HEALTHY_SINCE_FILE,
      paths.NODE_MISSING_SINCE_FILE,
    ],
    [
      'Supervision of the maintenance daemon.',
      paths.MAINTD_PID_FILE,
      paths.MAINTD_HEARTBEAT_DEADLINE_FILE,
      paths.MAINTD_RESTARTS_FILE,
    ],
    [
      'The last known state of instances and repairs.',
      paths.REPAIR_STATE_FILE,
      paths.INSTANCE_LIST_FILE,
      paths.RUNNING_GUESTS_FILE,
      paths.GUESTS_LAST_SEEN_FILE,
      paths.DISK_FAILURES_FILE,
      paths.INSTANCES_NEEDING_START_CHECK_FILE,
      paths.LAST_MIGRATION_TIMES_DIR,
    ],
    ['Current problems and when they began.', paths.REPORTED_PROBLEMS_DIR, paths.PROBLEM_TIMESTAMPS_FILE],
    ['Results of the last readiness check.', paths.CHECK_RESULT_FILE, paths.LAST_GNT_CLUSTER_SMOKE_TEST_FILE],
    [
      "Calls of DRBD's handler, and notes about the devices.",
      paths.DRBD_FENCE_PEER_CALLS_DIR,
      paths.DRBD_FREE_DIR,
      paths.DRBD_TWO_PRIMARIES_DIR,
      paths.DRBD_SYNCED_FILE,
    ],
    ['Temporary network blocks.', paths.FIREWALLED_NODED_ADDRESSES_FILE, paths.SHUN_ROUTES_FILE],
    ['Recent failures and notifications while `/var/lib` is full.', paths.FALLBACK_LOGBOOK_FILE],
    ['The running command for planned work.', paths.PLANNED_WORK_FILE],
    ['Diagnose scripts that could not be killed.', paths.UNKILLABLE_SCRIPTS_DIR],
    ['The text that setup lets Corosync test.', paths.COROSYNC_TRIAL_FILE],
    [
      'Locks.',
      paths.NODE_PASS_LOCK_FILE,
      paths.REPAIR_LOCK_FILE,
      paths.LOCAL_FENCING_HISTORY_LOCK_FILE,
      paths.NODE_DIAGNOSE_LOCK_FILE,
      paths.NODE_REPAIR_LOCK_FILE,
      paths.MAINTENANCE_LOCK_FILE,
      paths.SETUP_LOCK_FILE,
      paths.SHUN_LOCK_FILE,
      paths.DRBD_LOCK_FILE,
      paths.DRBD_POLICY_LOCK_FILE,
      paths.NOTIFY_LOCK_FILE,
    ],
  ],
};

const PLACE_BY_STORED_KIND: Readonly<Record<StoredKind, string>> = {
  setup: code(paths.LAST_APPLIED_SETUP_FILE),
  logbook: code(paths.FAILURE_LOGBOOK_FILE),
  event: `Each line of ${code(paths.EVENT_LOG_FILE)}`,
  drbd: code(paths.DRBD_STATE_FILE),
  shunned: code(paths.SHUNNED_NODES_FILE),
  'queue-drain': code(paths.QUEUE_DRAINED_FILE),
  'repair-command': `Each result in ${code(paths.NODE_REPAIRS_DIR)}`,
  'fault-reports': code(paths.INCIDENT_REPORTS_FILE),
  'known-offline': code(paths.OWN_NODE_MARKED_OFFLINE_FILE),
  properties: `The property set ${code(PROPERTY_SET_ID)} in Pacemaker`,
};

const NFT_TABLES = {
  'inet ganeti_ha': 'Rejects Ganeti connections to a dead node, so that jobs do not wait for it.',
  'inet ganeti_ha_hung': 'Briefly rejects new connections to a noded that hangs.',
  'inet ganeti_ha_shun': 'Drops the traffic of shunned nodes.',
  'inet ganeti_ha_oob': 'Keeps the out-of-band program of `fence_ganeti` from contacting the nodes.',
};

const CIB_ENTRIES = {
  'ganeti-name': 'The name of the node in Ganeti, if it differs.',
  'ganeti-master-*': 'Whether the node may take the master role, and recent moves of that role.',
  'ganeti-queue-drained': 'A switchover has drained the job queue.',
  'ganeti-given-way-to': 'The working master to which this returning master has given way.',
  'ganeti-sick': 'When the node became unable to work as master.',
  'ganeti-going-down': 'The node is about to shut down.',
  'ganeti-may-go-down': 'The master has nothing left to migrate from the node.',
  'ganeti-guests-ended': 'The node is shutting down, and no longer waits for its guests.',
};

function list(names: readonly string[]): string {
  return new Intl.ListFormat('en').format(new Set(names.map(code)));
}

export function filesPage(): string {
  return page(
    '# Files and logs',
    'ganeti-ha manages its state files itself, so do not edit them. The files in `/run` are disposable: a reboot removes them, and they need no backup.',
    ...Object.entries(GROUPS).flatMap(([title, rows]) => [
      `## ${title}`,
      table(
        ['path', 'purpose'],
        rows.map(([purpose, ...names]) => [names.map(code).join(', '), purpose]),
      ),
    ]),
    '## Format versions',
    `Data that outlive an upgrade have a format version. A file has it in the field \`format\`, and setup stores that of the cluster properties in ${code(FORMAT_PROPERTY)}. Data without a version have format 1. The files in \`/run\` have no version.`,
    table(
      ['data', 'current format'],
      Object.entries(PLACE_BY_STORED_KIND).map(([kind, place]) => [
        place,
        String(getCurrentFormat(kind as StoredKind)),
      ]),
    ),
    'ganeti-ha converts an older format whenever it reads the data, and never interprets a newer one. It saves a copy of a state file in a newer format before it replaces that file. If the cluster properties have a newer format, pauses and the list of DRBD copies count as unknown until you [upgrade](../how-to/install.md#upgrade) the node.',
    '## systemd units',
    `The package enables ${list(ENABLED_UNITS)}, and also installs ${list(OTHER_UNITS)}. It adds drop-ins to ${list(DROP_INS.map(([unit]) => unit))}.`,
    '## nftables tables',
    definitions(['table', 'purpose'], NFT_TABLES),
    '## State in Pacemaker',
    'The property set `ganeti-ha-orders` holds cluster-wide records, such as pauses, power cuts and the list of good DRBD copies. Each constraint `ganeti-ha-distrust-*` records a fence device that is known to be wrong. ganeti-ha also uses these node attributes:',
    definitions(['attribute', 'meaning'], CIB_ENTRIES),
  );
}
