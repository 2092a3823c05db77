// Each invariant must be able to fail. These tests use lab folders in which something bad happened.

import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { type Lab, labAt } from '../lab.ts';
import { checkHistory, type ExpectedOutcome, type HistoryMark, markNow } from './invariants.ts';

const LOG = 'Nov 21 02:34:05.776 h1 pacemaker-controld  [151] (log_executor_event) \t';

/** The folder of a lab with two hosts. The hosts never run. */
class Folder {
  readonly lab: Lab;
  readonly mark: HistoryMark;
  readonly #dir = mkdtempSync(join(tmpdir(), 'ganeti-ha-drill-'));

  constructor() {
    this.lab = labAt(this.#dir);
    this.put('run/config.json', JSON.stringify({ hosts: ['h1', 'h2'], layers: {} }));
    this.log(
      'h1',
      'notice: Result of stop operation for ganeti-node on h1: error (of an earlier drill) | rc=1',
    );
    this.mark = markNow(this.lab);
  }

  put(path: string, text: string): void {
    const file = join(this.#dir, path);
    mkdirSync(dirname(file), { recursive: true });
    appendFileSync(file, text);
  }

  log(host: string, text: string): void {
    this.put(`disks/${host}/upper/var/log/pacemaker/pacemaker.log`, `${LOG}${text}\n`);
  }

  event(source: 'watch' | 'lab', host: string, event: string, value = '', later = 0): void {
    const line = JSON.stringify({ t: this.mark.since + 1 + later, host, by: source, event, value });
    this.put(source === 'lab' ? 'run/timeline' : `shared/${host}/timeline`, `${line}\n`);
  }

  entry(host: string, entry: object): void {
    const line = JSON.stringify({ at: (this.mark.since + 1) * 1000, trigger: 'monitor', ...entry });
    this.put(`disks/${host}/upper/var/lib/ganeti-ha/events.jsonl`, `${line}\n`);
  }

  /** Adds a job to Ganeti's queue. */
  job(host: string, id: number, later: number, ...ops: readonly object[]): void {
    const seconds = Math.floor(this.mark.since + 1 + later);
    const input = { reason: [['ocf:ganeti:ganeti-node', '', 1]] };
    const job = {
      id,
      received_timestamp: [seconds, 0],
      ops: ops.map((op) => ({ input: { ...input, ...op }, status: 'success' })),
    };
    this.put(`disks/${host}/upper/var/lib/ganeti/queue/job-${id}`, JSON.stringify(job));
  }

  /** h2 is lost and fenced. Then h1 marks it offline. */
  marked(entry: object = submitted): void {
    this.event('watch', 'h1', 'membership', 'h2 lost');
    this.event('lab', 'h2', 'bmc-done', 'off', 1);
    this.job('h1', 7, 3, OFFLINE);
    this.entry('h1', entry);
  }

  remove(): void {
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

const because = 'h2 was fenced (off, event 1)';
const submitted = { event: 'offline-submitted', node: 'h2.lab.test', job: 7, because };

const OFFLINE = { OP_ID: 'OP_NODE_SET_PARAMS', node_name: 'h2.lab.test', offline: true };

interface Case {
  readonly title: string;
  readonly happened: (folder: Folder) => void;
  readonly expected?: ExpectedOutcome;
  /** Undefined: no invariant is broken. */
  readonly fails?: RegExp;
}

const CASES: readonly Case[] = [
  { title: 'nothing happened', happened: () => undefined },
  {
    title: 'a host was fenced that nobody killed',
    happened: (folder) => folder.event('lab', 'h2', 'bmc-done', 'off'),
    fails: /hosts that were fenced/,
  },
  {
    title: 'an expected fencing did not happen',
    happened: () => undefined,
    expected: { fenced: ['h2'] },
    fails: /hosts that were fenced/,
  },
  {
    title: 'the fence device was only asked for its status',
    happened: (folder) => folder.event('lab', 'h2', 'bmc-done', 'status'),
  },
  {
    title: 'a proven dead node was marked offline as expected',
    happened: (folder) => {
      folder.marked();
      folder.event('watch', 'h1', 'offline_nodes', 'h2.lab.test', 4);
    },
    expected: { fenced: ['h2'], offlined: ['h2'] },
  },
  {
    title: 'a node was marked offline that was not expected to be',
    happened: (folder) => folder.marked(),
    expected: { fenced: ['h2'] },
    fails: /our agents marked offline/,
  },
  {
    title: "a node was marked offline without a word in any event log, by Ganeti's queue",
    happened: (folder) => folder.job('h1', 7, 3, OFFLINE),
    fails: /our jobs in Ganeti's queue mark offline/,
  },
  {
    title: 'a job of somebody else marked a node offline',
    happened: (folder) => folder.job('h1', 7, 3, { ...OFFLINE, reason: [['gnt:client:gnt-node', '', 1]] }),
  },
  {
    title: 'a job was handed in before the drill began',
    happened: (folder) => folder.job('h1', 7, -60, OFFLINE),
  },
  {
    title: 'a node was marked offline before its fence device had done anything',
    happened: (folder) => {
      folder.event('watch', 'h1', 'membership', 'h2 lost');
      folder.event('lab', 'h2', 'bmc-done', 'off', 5);
      folder.job('h1', 7, 3, OFFLINE);
      folder.entry('h1', submitted);
    },
    expected: { fenced: ['h2'], offlined: ['h2'] },
    fails: /job 7 marked h2 offline before its fence device had done anything/,
  },
  {
    title: 'a node was marked offline that the host which did it had not lost',
    happened: (folder) => {
      folder.event('watch', 'h2', 'membership', 'h1 lost');
      folder.event('lab', 'h2', 'bmc-done', 'off');
      folder.job('h1', 7, 3, OFFLINE);
      folder.entry('h1', submitted);
    },
    expected: { fenced: ['h2'], offlined: ['h2'] },
    fails: /job 7 marked h2 offline, which h1 had not lost/,
  },
  {
    title: 'a job named no node',
    happened: (folder) => folder.job('h1', 7, 3, { OP_ID: 'OP_NODE_POWERCYCLE' }),
    fails: /job 7 names "", which is no node of the cluster/,
  },
  {
    title: 'a job that is for no node, and one for a node and all instances, named nobody else',
    happened: (folder) => {
      folder.job('h1', 7, 3, { OP_ID: 'OP_CLUSTER_REDIST_CONF' });
      folder.job('h1', 8, 3, { OP_ID: 'OP_OOB_COMMAND', node_names: ['h2.lab.test'] });
    },
  },
  {
    title: 'a job for several named one that is no node',
    happened: (folder) =>
      folder.job('h1', 8, 3, { OP_ID: 'OP_OOB_COMMAND', node_names: ['h2.lab.test', 'h22.lab.test'] }),
    fails: /job 8 names "h22\.lab\.test"/,
  },
  {
    title: 'an instance was to go to a node that is none',
    happened: (folder) =>
      folder.job('h1', 8, 3, { OP_ID: 'OP_INSTANCE_FAILOVER', instance_name: 'web1', target_node: '' }),
    fails: /job 8 names ""/,
  },
  {
    title: 'a node was marked offline without evidence',
    happened: (folder) => folder.marked({ ...submitted, because: 'h2 left' }),
    expected: { fenced: ['h2'], offlined: ['h2'] },
    fails: /the evidence/,
  },
  {
    title: "a node was marked offline on another node's evidence",
    happened: (folder) => folder.marked({ ...submitted, because: 'h1 was fenced (off, event 1)' }),
    expected: { fenced: ['h2'], offlined: ['h2'] },
    fails: /the evidence/,
  },
  {
    title: 'a node was offline for a while without a word in any event log',
    happened: (folder) => {
      folder.event('watch', 'h1', 'offline_nodes', 'h2.lab.test');
      folder.event('watch', 'h1', 'offline_nodes', '', 5);
    },
    fails: /offline for a while/,
  },
  {
    title: 'an agent timed out',
    happened: (folder) =>
      folder.log('h1', 'error: Result of notify operation for ganeti-node on h1: Timed Out after 60s'),
    fails: /ganeti-node notify on h1: exit code none/,
  },
  {
    title: 'a recurring monitor lost the role',
    happened: (folder) =>
      folder.log('h1', 'notice: Result of monitor operation for ganeti-master on h1: not running | rc=7'),
    fails: /ganeti-master monitor on h1: exit code 7/,
  },
  {
    title: 'what the promoted role needs failed',
    happened: (folder) =>
      folder.log(
        'h1',
        'notice: Result of monitor operation for ganeti-master on h1: promoted (failed) (GNH111 x) | rc=9',
      ),
    fails: /exit code 9 GNH111/,
  },
  {
    title: 'probes found nothing, a monitor was degraded and one cancelled',
    happened: (folder) => {
      folder.log('h1', 'notice: Result of probe operation for ganeti-master on h1: not running | rc=7');
      folder.log(
        'h1',
        'notice: Result of monitor operation for ganeti-node on h1: OCF_DEGRADED (GNH202 x) | rc=190',
      );
      folder.log('h1', 'info: Result of monitor operation for ganeti-node on h1: Cancelled | call=7');
      folder.log('h1', 'notice: Result of monitor operation for ganeti-master on h1: promoted | rc=8');
    },
  },
  {
    title: 'a failure was made by the drill itself',
    happened: (folder) =>
      folder.log('h1', 'notice: Result of monitor operation for ganeti-node on h1: error (GNH009 x) | rc=1'),
    expected: { failures: [{ resource: 'ganeti-node', action: 'monitor', reason: 'GNH009' }] },
  },
  {
    title: 'Pacemaker saw the role on two nodes',
    happened: (folder) => folder.log('h1', 'error: Resource ganeti-master might be active on 2 nodes'),
    fails: /might be active on 2 nodes/,
  },
  {
    title: 'two masters worked side by side',
    happened: (folder) => {
      folder.event('watch', 'h1', 'luxid', 'answers', -30);
      folder.event('watch', 'h2', 'luxid', 'answers', 0);
      folder.event('watch', 'h1', 'luxid', 'silent', 4);
    },
    fails: /luxid answered on h1 and h2 at once/,
  },
  {
    title: 'a deposed master worked beside its successor before it booted',
    happened: (folder) => {
      folder.event('lab', 'h1', 'boot', '', -60);
      folder.event('watch', 'h1', 'luxid', 'answers', -30);
      folder.event('watch', 'h2', 'luxid', 'answers', 0);
      folder.event('lab', 'h1', 'power-off', '', 4);
      folder.event('lab', 'h1', 'boot', '', 9);
    },
    expected: { deposed: 'h1' },
    fails: /luxid answered on h1 and h2 at once/,
  },
  {
    title: 'a deposed master worked beside its successor only after it booted',
    happened: (folder) => {
      folder.event('watch', 'h2', 'luxid', 'answers', 0);
      folder.event('lab', 'h1', 'boot', '', 1);
      folder.event('watch', 'h1', 'luxid', 'answers', 2);
      folder.event('watch', 'h1', 'luxid', 'silent', 9);
    },
    expected: { deposed: 'h1' },
  },
  {
    title: 'the master moved, its end seen a second late',
    happened: (folder) => {
      folder.event('watch', 'h1', 'luxid', 'answers', -30);
      folder.event('watch', 'h2', 'luxid', 'answers', 0);
      folder.event('watch', 'h1', 'luxid', 'silent', 1);
    },
  },
  {
    title: "the master's power was cut",
    happened: (folder) => {
      folder.event('watch', 'h1', 'luxid', 'answers', -30);
      folder.event('lab', 'h1', 'power-off', '', 0);
      folder.event('watch', 'h2', 'luxid', 'answers', 9);
    },
  },
];

for (const { title, happened, expected = {}, fails } of CASES) {
  test(`the invariants ${fails === undefined ? 'hold' : 'are broken'} where ${title}`, () => {
    const folder = new Folder();
    try {
      happened(folder);
      const check = () => checkHistory(folder.lab, folder.mark, expected);
      if (fails === undefined) {
        check();
      } else {
        assert.throws(check, fails);
      }
    } finally {
      folder.remove();
    }
  });
}
