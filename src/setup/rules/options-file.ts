// Parses the `options-file` of a fence device, which holds its secret options.

import { failure, type Result } from '../../env/attempt.ts';
import { CIBSECRET_PLACEHOLDER, isNonSecretOption } from '../../fencing/rules.ts';
import type { ConfigStringMap } from './config-values.ts';

/** Pacemaker 2.1.5 and 3.0.0 read no more of a secret's file (lib/common/cib_secrets.c, MAX_VALUE_LEN). */
const MAX_VALUE_BYTES = 254;

/** No fence agent has nearly as many options. */
const MAX_OPTIONS = 100;

/** Parses lines of the form NAME=VALUE, skipping comments. The message of a failure quotes no value. */
export function parseOptionsFile(text = ''): Result<ConfigStringMap> {
  const options = new Map<string, string>();

  for (const [index, untrimmed] of text.split(/\r\n?|\n/).entries()) {
    const line = untrimmed.trim();
    if (line === '' || line.startsWith('#')) continue;

    const [, name, value = ''] = /^(\w+)\s*=\s*(.*)$/s.exec(line) ?? [];
    if (name === undefined) return failure(`must have the form NAME=VALUE in line ${index + 1}`);

    const mistake = options.has(name) ? 'a second value' : findValueMistake(value);
    if (mistake !== undefined) return failure(`has ${mistake} in line ${index + 1}`);
    options.set(name, value);
  }

  if (options.size === 0) return failure('has no line of the form NAME=VALUE');
  if (options.size > MAX_OPTIONS) return failure(`has more than ${MAX_OPTIONS} options`);
  return { kind: 'ok', value: Object.fromEntries(options) };
}

/**
 * Returns the options of an `options-file` as Pacemaker's configuration has them. Those that hold no secret
 * keep their value, because Pacemaker and our checks read some of them there, such as `ipport`.
 */
export function hideSecretValues(options: ConfigStringMap): ConfigStringMap {
  const isPlain = (name: string): boolean => isNonSecretOption(name) && !['username', 'login'].includes(name);
  return Object.fromEntries(
    Object.entries(options).map(([name, value]) => [name, isPlain(name) ? value : CIBSECRET_PLACEHOLDER]),
  );
}

function findValueMistake(value: string): string | undefined {
  if (value === '') return 'an empty value';
  if (Buffer.byteLength(value) > MAX_VALUE_BYTES) return `a value of more than ${MAX_VALUE_BYTES} bytes`;

  // Fence agents remove straight double quotes themselves, and take all others for a part of the value.
  return /^['\u2018-\u201f].*['\u2018-\u201f]$/s.test(value) ? 'a value in quotes' : undefined;
}
