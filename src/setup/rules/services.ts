// The commands that start and stop the cluster on a node, and the steps that restart it on all nodes.

import type { SetupFacts, SetupNode, SetupStep } from './facts.ts';
import { runOn } from './remote.ts';

/** systemd starts and stops sbd together with Corosync, and stops `corosync-qdevice` with it. */
export function startCommand(hasSystemd: boolean, hasSbd: boolean): string {
  return hasSystemd
    ? 'systemctl enable --now corosync pacemaker'
    : `service corosync start && ${hasSbd ? 'service sbd start && ' : ''}service pacemaker start`;
}

export function stopCommand(hasSystemd: boolean): string {
  return hasSystemd
    ? 'systemctl stop pacemaker corosync'
    : 'service pacemaker stop; service corosync-qdevice stop; service sbd stop; service corosync stop';
}

/**
 * Do this before Corosync stops on any node. The last nodes lose their quorum then, and sbd resets a node without quorum
 * while Pacemaker runs there.
 */
export function stopPacemaker({ hasSystemd }: SetupFacts, nodes: readonly SetupNode[]): readonly SetupStep[] {
  return runOn('stop Pacemaker', nodes, hasSystemd ? 'systemctl stop pacemaker' : 'service pacemaker stop');
}

/** The id of the property `maintenance-mode` if setup has set it. So a later run ends it, but never that of a person. */
export const OWN_MAINTENANCE = 'gnt-ha-setup-maintenance-mode';

export function propertyStep(text: string, name: string, ...args: readonly string[]): SetupStep {
  return { text, program: 'crm_attribute', args: ['--name', name, ...args] };
}

export function deletionStep(text: string, name: string, id: string): SetupStep {
  return { text, program: 'cibadmin', args: ['--delete', '--xml-text', `<${name} id="${id}"/>`] };
}

/**
 * Stops the cluster on these nodes. In maintenance mode the master role stays where it is, and no node is fenced.
 * `mode`: who has switched that on already.
 */
export function planStop(
  facts: SetupFacts,
  nodes: readonly SetupNode[],
  mode: 'off' | 'own' | 'foreign',
): readonly SetupStep[] {
  const text = 'keep the master role where it is';
  const begin = [
    propertyStep(text, 'maintenance-mode', '--delete'),
    propertyStep('begin maintenance mode', 'maintenance-mode', '--update', 'true', '--id', OWN_MAINTENANCE),
  ];
  return [
    ...(mode === 'off' ? begin : []),
    ...stopPacemaker(facts, nodes),
    ...runOn('stop Corosync', nodes, stopCommand(facts.hasSystemd)),
  ];
}
