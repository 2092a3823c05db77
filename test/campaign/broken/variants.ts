// Wrong versions of the program. The campaign must catch each of them. A variant is a module in this folder that
// replaces functions of the program.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Subject } from '../campaign.ts';
import type { Schedule } from '../schedule.ts';

export interface Variant {
  readonly name: string;
  /** Source files in which functions are replaced. Several files if each of them alone would prevent the fault. */
  readonly replaces: readonly string[];
  /** The invariant that the variant breaks. The text of the violation must match `message`. */
  readonly invariant: number;
  readonly message: string;
  readonly sentence: string;
  /** Which schedules show the fault. Default: `hosts`. */
  readonly subject?: Subject;
  /** Runs instead of random schedules, if only few of those show the fault. */
  readonly schedule?: Schedule;
}

const DECIDE = 'src/nodes/rules/offline.ts';
const SITUATION = 'src/permissions/rules/context.ts';

const GATE = 'src/instances/rules/gate.ts';

const MIRRORED =
  '{"hosts":4,"tags":["ganeti:watcher:autorepair:failover"],"instances":[{"name":"a1","template":"drbd","primary":"h3","secondary":"h2"}]}\n';

/** Returns the cluster and the commands of a stored scenario. */
function readSchedule(name: string): Schedule {
  const text = readFileSync(join(import.meta.dirname, `../../scenarios/${name}.txt`), 'utf8');
  const [, cluster = '', commands = ''] = text.split(/^--- .*\n/m);
  return { cluster, commands: commands.replace(/^\S+ end\n/m, '') };
}

export const VARIANTS: readonly Variant[] = [
  {
    name: 'isolates-no-instance',
    replaces: ['src/ganeti/isolate.ts', 'src/ganeti/opcodes.ts'],
    invariant: 20,
    message: '^a[12]\\.lab\\.test (was down|has not left)',
    sentence: 'an error about one instance keeps the others from recovering',
    subject: 'hostile',
  },
  {
    name: 'validates-guests-as-one',
    replaces: ['src/ganeti/guests-hook.ts'],
    invariant: 20,
    message: '^a[12]\\.lab\\.test (was down|has not left)',
    sentence: 'one QEMU that answers nonsense hides the other guests of its node',
    subject: 'hostile',
  },
  {
    name: 'retries-the-same-node',
    replaces: ['src/repair/rules/restart.ts'],
    invariant: 17,
    message: 'could run it',
    sentence: 'a guest that does not start is only tried on the same node again',
    subject: 'uneven',
  },
  {
    name: 'offlines-without-fencing',
    replaces: [DECIDE],
    invariant: 1,
    message: 'has not been fenced',
    sentence: 'a lost node is marked offline without confirmed fencing',
  },
  {
    name: 'ignores-quorum',
    replaces: [DECIDE, SITUATION],
    invariant: 1,
    message: 'without quorum|has not been fenced',
    sentence: 'a partition without quorum marks the other nodes offline',
    // Only one random schedule in some thousands has a pass between the loss of quorum and the stop.
    schedule: {
      cluster: '{ "hosts": 3 }\n',
      commands: '10s cut h1 h2\n+5s stop-cluster h3\n+0s power-off h2 h3\n',
    },
  },
  {
    name: 'ignores-quorum',
    replaces: [DECIDE, SITUATION],
    invariant: 1,
    message: 'without quorum',
    sentence: 'a new master without quorum marks nodes offline that were fenced before',
    // Four nodes fence the other two. Then one of the four leaves before the new master has started.
    schedule: {
      cluster: '{ "hosts": 6, "master_form": "promotable" }\n',
      commands: '+10s power-off h1 h4\n+0s stop-cluster h5\n',
    },
  },
  {
    name: 'ignores-offline-limit',
    replaces: [DECIDE],
    invariant: 1,
    message: 'the offline limit allows',
    sentence: 'more nodes are marked offline than the offline limit allows',
  },
  {
    name: 'ignores-members',
    replaces: [DECIDE],
    invariant: 1,
    message: 'while it was a member',
    sentence: 'cluster members are marked offline',
  },
  {
    name: 'offlines-the-master',
    replaces: [DECIDE, 'src/nodes/rules/plan.ts'],
    invariant: 1,
    message: "while it is Ganeti's master",
    sentence: 'the master marks itself offline',
  },
  {
    name: 'logs-the-wrong-job',
    replaces: ['src/ganeti/changes/jobs.ts'],
    invariant: 1,
    message: 'submitted no such job',
    sentence: 'the event log names the wrong job',
  },
  {
    name: 'ignores-pause',
    replaces: [SITUATION],
    invariant: 14,
    message: 'during a pause',
    sentence: 'nodes are marked offline during a pause',
  },
  {
    name: 'checks-only-the-notified-node',
    replaces: ['src/cluster/observe.ts'],
    invariant: 2,
    message: 'reports no reason',
    sentence: 'a pass handles only the node that the notification names',
  },
  {
    name: 'ignores-every-second-node',
    replaces: [DECIDE],
    invariant: 2,
    message: 'reports no reason',
    sentence: 'every second node is ignored',
  },
  {
    name: 'ignores-nodes-seen-during-fencing',
    replaces: [DECIDE],
    invariant: 2,
    message: 'reports no reason',
    sentence: 'a node that was seen during its fencing is ignored from then on',
    schedule: { cluster: '{ "hosts": 3 }\n', commands: '+0s fencing-takes h3 40s\n+10s power-off h3\n' },
  },
  {
    name: 'hides-blocked-nodes',
    replaces: ['src/nodes/report.ts'],
    invariant: 2,
    message: 'reports no reason',
    sentence: 'a node that the offline limit blocks is in the event log, but no monitor reports it',
    schedule: {
      cluster: '{ "hosts": 5, "tags": ["ocf:node-offline:max:1"] }\n',
      commands: '+10s power-off h4 h5\n',
    },
  },
  {
    name: 'stop-fails',
    replaces: ['src/ocf-actions/master-stop.ts'],
    invariant: 3,
    message: 'stop on .* failed',
    sentence: 'the stop of a master without quorum fails',
  },
  {
    name: 'stop-is-slow',
    replaces: ['src/ocf-actions/node.ts'],
    invariant: 3,
    message: 'no daemon to stop',
    sentence: 'a stop takes three seconds',
  },
  {
    name: 'stop-leaves-daemons',
    replaces: ['src/ganeti/changes/master-daemons.ts'],
    invariant: 3,
    message: 'no quorum for',
    sentence: 'a master that has lost quorum keeps running',
  },
  {
    name: 'leaves-old-masters-running',
    replaces: ['src/master/rules/stop.ts', 'src/nodes/old-masters.ts'],
    invariant: 3,
    message: 'at the same time',
    sentence: 'no node stops an old master that keeps running',
    // The old master boots without noded, so it does not receive the new configuration.
    schedule: {
      cluster: '{ "hosts": 4 }\n',
      commands:
        '10s power-off h1 h4\n100s move ganeti-master h2\n360s power-on h1\n369s start-daemon h1 wconfd\n369s start-daemon h1 luxid\n375s kill-daemon h1 noded\n8m end\n',
    },
  },
  {
    name: 'reports-running-without-a-start',
    replaces: ['src/ocf-actions/node-monitor.ts'],
    invariant: 4,
    message: 'was not started since the last boot',
    sentence: 'a probe reports ganeti-node as running although it was not started',
  },
  {
    name: 'reports-problems-as-not-running',
    replaces: ['src/ocf-actions/node-monitor.ts'],
    invariant: 4,
    message: 'returned 7 although it was started',
    sentence: 'the monitor reports a started ganeti-node with a problem as not running',
  },
  {
    name: 'promoted-everywhere',
    replaces: ['src/ocf-actions/promotable-monitor.ts'],
    invariant: 4,
    message: 'returned 8, but',
    sentence: 'every instance of the promotable clone reports that it is promoted',
  },
  {
    name: 'reports-errors-as-not-running',
    replaces: ['src/ocf-actions/master-monitor.ts'],
    invariant: 4,
    message: 'returned 7, but',
    sentence: 'the master monitor returns "not running" instead of an error',
    schedule: { cluster: '{ "hosts": 3 }\n', commands: '+10s corrupt-ssconf h1 master_node\n' },
  },
  {
    name: 'reports-unconfirmed-as-running',
    replaces: ['src/ocf-actions/master.ts'],
    invariant: 4,
    message: 'returned (?:0|190), but',
    sentence: 'the master monitor returns "running" although it cannot confirm the role',
  },
  {
    name: 'trusts-the-exit-code',
    replaces: ['src/master/failover.ts'],
    invariant: 5,
    message: 'start on .* succeeded',
    sentence: 'a start trusts the exit code of the failover and does not check the result',
  },
  {
    name: 'empty-name',
    replaces: ['src/pacemaker/changes/attributes.ts'],
    invariant: 6,
    message: 'empty argument',
    sentence: 'a command is run with an empty node name',
  },
  {
    name: 'names-an-unknown-node',
    replaces: ['src/ganeti/opcodes.ts'],
    invariant: 6,
    message: 'there is no such node',
    sentence: 'a job names a node that does not exist',
  },
  {
    name: 'waits-for-its-job',
    replaces: ['src/ocf-actions/node-monitor.ts'],
    invariant: 7,
    message: 'time limit',
    sentence: 'a monitor waits until the job that it submitted has ended',
  },
  {
    name: 'treats-drained-as-failed',
    replaces: ['src/repair/rules/decision-table.ts'],
    invariant: 8,
    message: 'gets empty disks while',
    sentence: 'instances on a drained node are repaired as if the node had failed',
    subject: 'instances',
  },
  {
    name: 'treats-offline-as-failed',
    replaces: ['src/repair/rules/node-state.ts', 'src/repair/rules/guest-diagnosis.ts', GATE],
    invariant: 9,
    message: 'two guests have written',
    sentence: 'a node that is marked offline counts as failed although it still runs',
    subject: 'instances',
  },
  {
    name: 'takes-silence-for-death',
    replaces: ['src/cluster/rules/dead.ts'],
    invariant: 9,
    message: 'two guests have written',
    sentence: 'a node whose services are stopped counts as dead when somebody marks it offline',
    subject: 'life',
  },
  {
    name: 'has-an-open-gate',
    replaces: [GATE],
    invariant: 9,
    message: 'two guests have written',
    sentence: 'an administrator can start a guest that runs elsewhere',
    // A running node is marked offline, and its guest is failed over. Random schedules rarely show that.
    schedule: {
      cluster: '{"hosts":3,"instances":[{"name":"a1","template":"sharedfile","primary":"h2"}]}\n',
      commands:
        '10s stop-cluster h2\n+20s stop-daemon h2 noded\n+20s set-offline h2\n+5s fail-over-instance a1\n+60s end\n',
    },
  },
  {
    name: 'fences-at-once',
    replaces: ['src/cluster/delay-fencing.ts'],
    invariant: 16,
    message: 'loses its power',
    sentence: 'a node that is late after ordinary work is fenced',
    subject: 'life',
  },
  {
    name: 'forgets-shutdowns',
    replaces: ['src/instances/rules/jobs.ts'],
    invariant: 16,
    message: 'was shut down, and ganeti-ha starts it',
    sentence: 'a guest that was shut down with --no-remember counts as crashed',
    subject: 'life',
  },
  {
    name: 'treats-drained-as-failed',
    replaces: ['src/repair/rules/decision-table.ts'],
    invariant: 16,
    message: 'is stopped, and nobody asked',
    sentence: 'a drain stops guests that could migrate',
    subject: 'life',
  },
  {
    name: 'assumes-that-guests-run',
    replaces: ['src/instances/rules/state.ts'],
    invariant: 16,
    message: 'stays away',
    sentence: 'a guest stays down after its backup was interrupted',
    subject: 'life',
  },
  {
    name: 'ignores-running-jobs',
    replaces: ['src/repair/rules/decide.ts'],
    invariant: 15,
    message: 'is repaired by several jobs at the same time',
    sentence: 'a repair starts although a job for the same instance is running',
    // All jobs take longer than the time between two passes.
    schedule: {
      cluster:
        '{"hosts":3,"tags":["ganeti:watcher:autorepair:failover"],"instances":[{"name":"a1","template":"drbd","primary":"h3","secondary":"h2"}]}\n',
      commands: '+0s jobs slow\n+10s power-off h3\n+900s end\n',
    },
  },
  {
    name: 'trusts-an-expired-snapshot',
    replaces: ['src/cluster/observe.ts', 'src/cluster/peers.ts'],
    invariant: 8,
    message: 'gets empty disks while h3 has a good copy',
    sentence: 'a reinstallation uses a snapshot from before the node rejoined',
    // h3 comes back within the minute that a reinstallation waits for it. Without `on-return:offline`, the wait
    // would be longer, and the node agent would readmit h3 in time.
    schedule: {
      cluster:
        '{"hosts":5,"tags":["ganeti:watcher:autorepair:reinstall","ocf:node-offline:on-return:offline"],"instances":[{"name":"a1","template":"plain","primary":"h3"}]}\n',
      commands: '+10s power-off h3\n+33s power-on h3\n+60s end\n',
    },
  },
  {
    name: 'retries-migrations-blindly',
    replaces: [
      'src/repair/rules/guest-diagnosis.ts',
      'src/instances/reconcile.ts',
      GATE,
      'src/repair/rules/plan.ts',
    ],
    invariant: 9,
    message: 'old memory was woken',
    sentence: 'a migration that has lost its job is tried again, without a look at the nodes',
    schedule: { cluster: MIRRORED, commands: '0s when 2s its transfer to then power-off h1\n10s drain h3\n' },
  },
  {
    name: 'cleans-up-with-two-processes',
    replaces: ['src/instances/migrations.ts', GATE],
    invariant: 9,
    message: 'old memory was woken',
    sentence: 'a migration is cleaned up while its source still has a process',
    subject: 'instances',
  },
  {
    name: 'ignores-old-copies',
    replaces: ['src/instances/rules/mirror.ts', GATE, 'src/drbd/rules/node.ts'],
    invariant: 9,
    message: 'an old copy was used',
    sentence: 'an instance fails over to a copy that is known to be old',
    schedule: { cluster: MIRRORED, commands: '10s shutdown h2\n+60s power-on h2\n+0s power-off h3\n' },
  },
  {
    name: 'has-no-handler',
    replaces: ['src/drbd/rules/node.ts'],
    invariant: 9,
    message: 'an old copy was used',
    sentence: 'a primary without quorum writes alone, and no record says so',
    schedule: {
      cluster: MIRRORED,
      commands: '10s power-off h1\n+0s power-off h2\n+90s power-off h3\n+10s power-on h1\n+0s power-on h2\n',
    },
  },
  {
    name: 'has-no-memory',
    replaces: ['src/drbd/memory.ts'],
    invariant: 9,
    message: 'an old copy was used',
    sentence: 'a node forgets that it has written alone, and the CIB with its entry is replaced',
    schedule: readSchedule('drbd/a-lone-node-restores-its-records-if-its-cib-loses'),
  },
  {
    name: 'trusts-a-minority',
    replaces: ['src/drbd/rules/write-quorum.ts'],
    invariant: 9,
    message: 'an old copy was used',
    sentence: 'a node that has booted alone believes its old list',
    schedule: readSchedule('drbd/one-of-two-nodes-that-boots-alone-does-not-trust-its-old-records'),
  },
  {
    name: 'consents-by-halves',
    replaces: ['src/instances/choose-copy.ts'],
    invariant: 9,
    message: 'an old copy was used',
    sentence: 'the copy whose writes were given up is used again, and its new writes are lost',
    schedule: readSchedule('drbd/a-given-up-copy-is-not-used-again-in-observe-mode'),
  },
  {
    name: 'never-answers-drbd',
    replaces: ['src/drbd/rules/node.ts'],
    invariant: 16,
    message: 'stays suspended',
    sentence: 'a guest with a broken mirror stays suspended on a node with quorum',
    schedule: { cluster: MIRRORED, commands: '10s cut-mirrors h3\n' },
  },
  {
    name: 'assumes-that-guests-run',
    replaces: ['src/instances/rules/state.ts'],
    invariant: 10,
    message: 'but the daemon reports no problem',
    sentence: 'a guest that was killed counts as healthy',
    subject: 'instances',
  },
  {
    name: 'assumes-that-guests-run',
    replaces: ['src/instances/rules/state.ts'],
    invariant: 10,
    message: 'is a success, but it does not run',
    sentence: 'a failover that does not start the guest is a success',
    subject: 'instances',
  },
  {
    name: 'keeps-records',
    replaces: ['src/drbd/rules/listing.ts'],
    invariant: 10,
    message: 'its record stays',
    sentence: 'a record outlives the resync of its mirror',
    schedule: { cluster: MIRRORED, commands: '10s cut-mirrors h3\n+30s cut-mirrors\n' },
  },
  {
    name: 'keeps-leftovers',
    replaces: ['src/instances/migrations.ts'],
    invariant: 15,
    message: 'interrupted migration of .* is not ended',
    sentence: 'the processes that a migration has left stay for ever',
    subject: 'instances',
  },
  {
    name: 'never-repairs',
    replaces: ['src/repair/pass.ts'],
    invariant: 15,
    message: 'is on an offline node and is not repaired',
    sentence: 'no instance is repaired',
    subject: 'instances',
  },
  {
    name: 'calls-all-healthy',
    replaces: ['src/health/rules/health.ts'],
    invariant: 10,
    message: 'is called healthy',
    sentence: 'a cluster with a dead node is called healthy',
  },
  {
    name: 'hears-no-monitor',
    replaces: ['src/health/rules/published-problems.ts'],
    invariant: 10,
    message: 'the health does not have it',
    sentence: 'a lasting problem of a monitor does not reach the health',
  },
  {
    name: 'calls-all-protected',
    replaces: ['src/health/rules/instances.ts'],
    invariant: 10,
    message: 'was called protected',
    sentence: 'an instance is called protected that would not come back',
    subject: 'instances',
  },
  {
    name: 'has-a-health-of-its-own',
    replaces: ['src/monitoring/page.ts'],
    invariant: 10,
    message: 'the answers differ',
    sentence: 'the page shows another health than status',
  },
  {
    name: 'tells-nobody',
    replaces: ['src/notify/rules.ts'],
    invariant: 10,
    message: 'nobody was told|no message says',
    sentence: 'nobody is told of a failure',
    subject: 'instances',
  },
  {
    name: 'never-undrains',
    replaces: ['src/master/queue-drain.ts'],
    invariant: 11,
    message: 'is still drained',
    sentence: 'the job queue stays drained after a switchover that no other node completed',
    // The failover to a next master would undrain the queue. Here no other node becomes master.
    schedule: {
      cluster: '{ "hosts": 3, "master_form": "promotable" }\n',
      commands: '+10s standby h1 h2 h3\n+60s unstandby h1\n',
    },
  },
  {
    name: 'knows-no-work-in-progress',
    replaces: ['src/health/rules/work.ts'],
    invariant: 21,
    message: 'asks for an action',
    sentence: 'the status asks for repairs during a master failover',
    schedule: readSchedule('cli/status-is-calm-during-a-master-failover'),
  },
  {
    name: 'knows-no-work-in-progress',
    replaces: ['src/health/rules/work.ts'],
    invariant: 21,
    message: 'asks for an action',
    sentence: 'the status asks for a readmission during a maintenance',
    schedule: readSchedule('cli/status-is-calm-during-planned-work'),
  },
  {
    name: 'never-finds-work-overdue',
    replaces: ['src/health/rules/work.ts'],
    invariant: 21,
    message: 'is overdue',
    sentence: 'the status stays calm while a fencing hangs',
    schedule: {
      cluster: '{"hosts":3}\n',
      commands: '+10s fencing-takes h3 1h\n+10s power-off h3\n+12m instances\n',
    },
  },
  {
    name: 'advises-without-looking',
    replaces: ['src/health/rules/advice.ts'],
    invariant: 22,
    message: 'advises gnt-ha fence',
    sentence: 'the status advises a fencing in observe mode',
    schedule: readSchedule('cli/advice-in-observe-mode-names-no-fencing'),
  },
  {
    name: 'advises-without-looking',
    replaces: ['src/health/rules/advice.ts'],
    invariant: 22,
    message: 'is paused',
    sentence: 'the status advises a readmission during a pause',
    schedule: readSchedule('cli/advice-during-a-pause-ends-the-pause-first'),
  },
  {
    name: 'advises-without-a-node',
    replaces: ['src/pacemaker/fencing.ts'],
    invariant: 22,
    message: 'missing required argument',
    sentence: 'the status advises gnt-ha recover without a node',
    schedule: readSchedule('cli/status-asks-for-help-while-a-fence-device-hangs'),
  },
  {
    name: 'shows-only-warnings',
    replaces: ['src/health/texts.ts'],
    invariant: 23,
    message: 'none of the problems',
    sentence: 'a critical headline stands above a list of warnings',
    schedule: readSchedule('cli/status-is-calm-during-a-master-failover'),
  },
  {
    name: 'calls-each-node-fenced',
    replaces: ['src/cluster/rules/dead.ts'],
    invariant: 23,
    message: 'was fenced',
    sentence: 'a node that was only confirmed as off is called fenced',
    schedule: readSchedule('cli/advice-in-observe-mode-names-no-fencing'),
  },
  {
    name: 'prints-a-bare-ok',
    replaces: ['src/health/texts.ts'],
    invariant: 23,
    message: 'bare OK',
    sentence: 'the headline is a bare OK although no guest has room to fail over',
    schedule: readSchedule('cli/the-headline-counts-guests-without-room'),
  },
];
