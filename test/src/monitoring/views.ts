// Views of the maintenance daemon for the tests of the page and the metrics.

import type { MaintdView } from '../../../src/monitoring/daemon-view.ts';
import { summarizePass } from '../../../src/repair/summary.ts';
import type { Incident } from '../../../src/state/incident-tags.ts';
import { NO_REPAIRS } from '../../../src/state/repair-state.ts';
import { clusterOf, instance, job, NOW, NOW_MS, P, passOf } from '../repair/small-cluster.ts';

export const INCIDENT: Incident = {
  uuid: '6f1c2f6e-4d3a-4c0e-9a43-0d5d5a1b7e11',
  node: 'h2.lab.test',
  nodeUuid: '0b0c1d52-7a55-4b61-8d0e-3f2a9c4e6b02',
  script: 'disks',
  action: 'evacuate',
  status: 'pending',
  original: { status: 'evacuate', details: 'disk sdb fails' },
  jobs: [18],
  tag: 'maintd:repairready:6f1c2f6e-4d3a-4c0e-9a43-0d5d5a1b7e11',
  text: 'its instances move to other nodes',
};

type Given = Partial<MaintdView> & { readonly incidents?: readonly Incident[] };

/** h1 is dead and h2 is drained. The repair of web1 has failed, the one of web2 runs, and web3 is healthy. */
export function viewOf({ incidents = [INCIDENT], ...given }: Given = {}): MaintdView {
  const facts = clusterOf(
    [
      instance('web1', { tags: [`${P}result:failover:first:${NOW - 900}:failure:4`] }),
      instance('web2', { tags: [`${P}pending:failover:second:${NOW - 60}:17`] }),
      instance('web3', { primary: 'h3.lab.test' }),
    ],
    { jobs: [job(17, { status: 'unfinished', endedMs: undefined, instances: ['web2'] })] },
  );
  const pass = passOf(facts);
  const { plan } = pass;
  const before = { ...NO_REPAIRS, atMs: NOW_MS - 5_000 };
  return {
    cluster: 'cluster.lab.test',
    master: 'h3.lab.test',
    masterIp: '192.0.2.1',
    nodes: [...facts.nodes.values()],
    instances: plan.instances,
    healthyInstances: plan.healthy,
    jobs: [17, 18],
    evacuated: ['web9'],
    events: [
      { at: NOW_MS - 90_000, trigger: 'notify', event: 'master-stepped-down', text: 'by an administrator' },
      {
        at: NOW_MS - 60_000,
        trigger: 'maintd',
        event: 'repair-submitted',
        instance: 'web2',
        step: 'failover',
        job: 17,
        repair: 'second',
      },
    ],
    ...given,
    repairs: { ...(given.repairs ?? summarizePass(before, pass, NOW_MS)), incidents },
  };
}

/** The same cluster without any problem. */
export function healthyView(given: Given = {}): MaintdView {
  const repairs = { ...NO_REPAIRS, atMs: NOW_MS };
  return viewOf({ repairs, instances: [], healthyInstances: 3, incidents: [], jobs: [], ...given });
}
