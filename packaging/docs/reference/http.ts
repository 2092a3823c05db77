// Generates docs/reference/http.md. ganeti-maintd(8) shows the same paths and fields.

import type { HttpPath } from '../../../src/monitoring/http-paths.ts';
import { INCIDENT_STATUSES } from '../../../src/state/incident-tags.ts';
import { code, codeBlock, definitions, page } from './markdown.ts';

const JSON_TYPE = 'application/json';

export const HTTP_ROUTES: Readonly<Record<HttpPath, readonly [type: string, content: string]>> = {
  '/': [JSON_TYPE, 'The supported protocol versions: `[1]`.'],
  '/1': [JSON_TYPE, 'Always `null`.'],
  '/1/status': [JSON_TYPE, 'The list of incidents, which are the faults that nodes have reported.'],
  '/1/jobs': [
    JSON_TYPE,
    'The IDs of the unfinished Ganeti jobs that repair instances or move them off a faulty node.',
  ],
  '/1/evacuated': [
    JSON_TYPE,
    'The names of the instances whose repair by migration, failover or reinstallation has succeeded in the last ten minutes.',
  ],
  '/metrics': ['text/plain', 'The metrics for Prometheus.'],
  '/ui': ['text/html', 'The status page.'],
  '/why': ['text/html', 'The explanations of the reason codes.'],
};

export const INCIDENT_FIELDS = {
  uuid: 'The ID of the incident.',
  node: 'The UUID of the node, or `null` if it is not known yet.',
  'node-name': 'The name of the node.',
  original:
    'The report of the diagnose script, or `null` if it was not kept. It contains only the field `status`, unless you enable the setting `web.show-reports`.',
  action: 'The response that the node has requested, such as `evacuate`, or `null` if it is no longer known.',
  'repair-status': `One of ${INCIDENT_STATUSES.map(code).join(', ')}.`,
  jobs: 'The IDs of the jobs that were submitted for the incident.',
  tag: 'The tag that the node has received, or will receive if the response succeeds.',
};

const ERRORS = {
  '400': 'The request is not valid HTTP, or its headers are too long.',
  '403':
    "The client's address is not allowed. The response is the same for every request, and contains only the command that allows the address.",
  '404': 'The path is unknown. The response lists the valid paths.',
  '405': 'The method is neither GET nor HEAD.',
  '500': 'The daemon failed while it built the response. Its log has the error.',
  '503': 'The daemon cannot answer, or cannot observe the cluster. Run `gnt-ha status` on the master.',
};

export function httpPage(): string {
  return page(
    '# HTTP interface of the maintenance daemon',
    '`ganeti-maintd` runs on the Ganeti master, and listens on TCP port 1816 of the master IP. You can therefore reach it under the name of your cluster, also after a master failover:',
    codeBlock('sh', 'curl http://CLUSTER:1816/1/status'),
    'The interface is read-only, and has neither a login nor TLS. Move or close it with the [settings](settings.md#web) `web.address` and `web.port`. The options `-b` and `-p` override these two settings; see `man ganeti-maintd`.',
    '## Allowed clients',
    'The server answers the primary and secondary addresses of the nodes, the master IP, loopback addresses, and the IPv4 and IPv6 addresses and networks in `web.allow`:',
    codeBlock('sh', 'gnt-ha setup --set web.allow+=192.0.2.0/24,2001:db8::7'),
    'A change takes effect within seconds. `0.0.0.0/0` allows every IPv4 client, and `::/0` allows everybody. If you do not use setup, add a cluster tag such as `ocf:web:allow:192.0.2.0/24`. While any tag that begins with `ocf:web:` is invalid, the port stays closed.',
    'Only the source address of the connection counts. Headers such as `X-Forwarded-For` are ignored, so behind a proxy or NAT, allow the address that the server sees.',
    '## Paths',
    definitions(['path', 'content type', 'content'], HTTP_ROUTES),
    "The JSON paths follow [Ganeti's design](ganeti-interfaces.md#ganetis-design-documents), and show the result of the daemon's last check of the instances. An empty `/1/status` does not mean that the cluster is healthy, because a dead node reports no incident. Monitor the [metrics](metrics.md) instead.",
    '## Incidents',
    'Each object in `/1/status` describes one [incident](../how-to/hardware-faults.md#resolve-an-incident):',
    definitions(['field', 'meaning'], INCIDENT_FIELDS),
    '## Errors',
    definitions(['status', 'meaning'], ERRORS),
    'The server answers one request per connection. If connections arrive too fast, it closes the excess without a response. Clients that are not allowed have separate limits, so they cannot use up the connections of the others.',
  );
}
