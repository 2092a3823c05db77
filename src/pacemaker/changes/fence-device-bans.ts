// Creates and deletes the location constraints that ban a faulty fence device.

import { type Attempt, discardResultValue } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { escapeXml } from '../../ocf/metadata.ts';
import { type FenceDeviceBan, formatFenceDeviceBanId } from '../fence-device-bans.ts';
import { buildCibDeleteCommand } from '../xml.ts';

const TIMEOUT_MS = 10_000;

/** Bans a fence device from all members. An existing ban is no error. */
export async function storeFenceDeviceBan(env: Env, record: FenceDeviceBan): Promise<Attempt> {
  const id = escapeXml(formatFenceDeviceBanId(record));

  // Use `rsc-pattern`, because a reference by `rsc` would prevent the deletion of the device.
  //
  // A faulty watchdog (`no-reset`) gets a pattern that matches nothing, so the constraint only records the
  // fault. Really banning the resource `watchdog` would make Pacemaker rely on the watchdogs of all nodes.
  // Instead, `markWatchdogUnarmed` keeps ganeti-ha from relying on the faulty one.
  const pattern = record.fault === 'no-reset' ? '^$' : `^${record.device.replaceAll('.', '[.]')}$`;
  const everywhere = `<expression id="expression-${id}" attribute="#uname" operation="defined"/>`;
  const rule = `<rule id="rule-${id}" score="-INFINITY">${everywhere}</rule>`;
  const xml = `<constraints><rsc_location id="${id}" rsc-pattern="${escapeXml(pattern)}">${rule}</rsc_location></constraints>`;

  return discardResultValue(
    await runTool(env, ['cibadmin', '--modify', '--scope', 'constraints', '--xml-text', xml], TIMEOUT_MS),
  );
}

/** Deletes one ban of a fence device. Pacemaker uses the device again unless another ban remains. */
export async function deleteFenceDeviceBan(env: Env, record: FenceDeviceBan): Promise<Attempt> {
  return discardResultValue(
    await runTool(env, buildCibDeleteCommand('rsc_location', formatFenceDeviceBanId(record)), TIMEOUT_MS),
  );
}
