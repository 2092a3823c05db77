// The answers of the maintenance daemon to HTTP requests.

import type { HttpAnswer } from '../env/http-server.ts';
import type { Incident } from '../state/incident-tags.ts';
import type { ClusterView } from './cluster-view.ts';
import type { MaintdView } from './daemon-view.ts';
import type { HttpPath } from './http-paths.ts';
import { metricsText } from './metrics.ts';
import { statusPage } from './page.ts';

/** The protocol versions below `/`, as in ganeti-maintd(8). */
const VERSIONS = [1];

/** Everything that an answer may show. */
export interface Shown extends MaintdView {
  /** Only for `/metrics`. */
  readonly seen?: ClusterView | undefined;
  /** The administrator allows everybody to read the reports of diagnose scripts. */
  readonly showsReports?: boolean;
}

/** Returns the answer for a path. It has no login, so it shows no text of a script or of a person. */
export function answerRequest(path: HttpPath, view: Shown, nowMs: number): HttpAnswer {
  switch (path) {
    case '/':
      return jsonAnswer(VERSIONS);
    case '/1':
      return jsonAnswer(null);
    case '/1/status':
      return jsonAnswer(view.repairs.incidents.map((incident) => toIncidentJson(incident, view)));
    case '/1/jobs':
      return jsonAnswer(view.jobs);
    case '/1/evacuated':
      return jsonAnswer(view.evacuated);
    case '/metrics':
      return { status: 200, type: 'text/plain; version=0.0.4; charset=utf-8', body: textOfMetrics(view) };
    case '/ui':
      return { status: 200, type: 'text/html; charset=utf-8', body: statusPage(view, nowMs) };
    default:
      return path satisfies never;
  }
}

function textOfMetrics({ cluster, seen, repairs, instances, healthyInstances }: Shown): string {
  const problems = instances.filter(({ state }) => state !== 'healthy').length;
  const healthy = healthyInstances + instances.length - problems;
  return metricsText({ cluster, view: seen, daemon: { repairs, instances: { healthy, problems } } });
}

/** The keys of ganeti-maintd(8), `node-name` and `action`. */
function toIncidentJson(incident: Incident, view: Shown): unknown {
  const { uuid, node, nodeUuid, original, action, status, jobs, tag } = incident;
  const shown = view.showsReports === true ? original : original && { status: original.status };
  return {
    uuid,
    node: nodeUuid ?? null,
    'node-name': node,
    original: shown ?? null,
    action: action ?? null,
    'repair-status': status,
    jobs,
    tag,
  };
}

function jsonAnswer(value: unknown): HttpAnswer {
  return { status: 200, type: 'application/json', body: `${JSON.stringify(value)}\n` };
}
