// Stores and deletes the record of a fence device that is known to be wrong.

import { type Attempt, toAttempt } from '../../env/attempt.ts';
import type { Env } from '../../env/env.ts';
import { runTool } from '../../env/tools.ts';
import { escapeXml } from '../../ocf/metadata.ts';
import { type DistrustedDevice, formatDistrustConstraintId } from '../distrust.ts';
import { buildCibDeleteCommand } from '../xml.ts';

const TIMEOUT_MS = 10_000;

/** Bans a fence device from all members. An existing ban is no error. */
export async function storeDistrust(env: Env, record: DistrustedDevice): Promise<Attempt> {
  const id = escapeXml(formatDistrustConstraintId(record));

  // A pattern, unlike a reference, does not prevent the deletion of the device. Pacemaker's wait for a
  // watchdog cannot be banned, and a ban of a resource `watchdog` would extend that wait to all nodes. See
  // `distrustWatchdog` instead.
  const pattern = record.fault === 'no-reset' ? '^$' : `^${record.device.replaceAll('.', '[.]')}$`;
  const everywhere = `<expression id="expression-${id}" attribute="#uname" operation="defined"/>`;
  const rule = `<rule id="rule-${id}" score="-INFINITY">${everywhere}</rule>`;
  const xml = `<constraints><rsc_location id="${id}" rsc-pattern="${escapeXml(pattern)}">${rule}</rsc_location></constraints>`;

  return toAttempt(
    await runTool(env, ['cibadmin', '--modify', '--scope', 'constraints', '--xml-text', xml], TIMEOUT_MS),
  );
}

/** Deletes one ban of a fence device. Pacemaker uses the device again unless another ban remains. */
export async function deleteDistrust(env: Env, record: DistrustedDevice): Promise<Attempt> {
  return toAttempt(
    await runTool(env, buildCibDeleteCommand('rsc_location', formatDistrustConstraintId(record)), TIMEOUT_MS),
  );
}
