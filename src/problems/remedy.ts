// Remedies, which tell an administrator what to do about a problem, and their formatting as text.

import { toOneLine } from '../env/format.ts';

/** One thing that an administrator can do. */
export interface RemedyStep {
  /**
   * The advice. If the step has a command, this text introduces it, as in `Boot it, then run`. Leave out the
   * colon.
   */
  readonly text: string;
  /** A shell command. Insert values with `shell`. Words in capitals, such as `NODE`, are placeholders. */
  readonly command?: string | undefined;
  /** Where to run the command: the name of a node, or a description such as `the master`. */
  readonly host?: string | undefined;
}

/** The steps or alternatives that solve a problem, with the safest first. */
export type Remedy = readonly RemedyStep[];

/** The host of a command that must run on the Ganeti master, whichever node that is. */
export const RUN_ON_MASTER = 'the master';

/**
 * Returns a remedy with one step. Spread several into an array to combine them.
 *
 * @example
 * advise('Boot it, then run', 'gnt-ha readmit h3', RUN_ON_MASTER)
 * // Boot it, then run on the master: gnt-ha readmit h3
 */
export function advise(text: string, command?: string, host?: string): Remedy {
  if (command === undefined) return [{ text }];
  return [host === undefined ? { text, command } : { text, command, host }];
}

/** Returns a remedy with one step for each command, all of which must run. `text` introduces the first. */
export function adviseCommands(text: string, commands: readonly string[]): Remedy {
  return commands.flatMap((command, index) => advise(index === 0 ? text : 'Also run', command));
}

/** Returns a copy of the remedy in which `change` has been applied to every text, command and host. */
export function transformRemedyTexts(remedy: Remedy, change: (text: string) => string): Remedy {
  return remedy.flatMap(({ text, command, host }) =>
    advise(change(text), command && change(command), host && change(host)),
  );
}

/** Returns the text with a full stop at its end. */
export function ensureFullStop(text: string): string {
  return text.endsWith('.') ? text : `${text}.`;
}

/** Returns the words of a step without its command, for example `Run on h2:`. */
export function describeRemedyStep({ text, command, host }: RemedyStep): string {
  if (command === undefined) return text;
  return host === undefined ? `${text}:` : `${text} on ${host}:`;
}

/**
 * Formats a remedy as one line, for logs and Pacemaker's exit reason.
 * Whatever follows a command comes after ` # `, so that a shell ignores it if it is copied too.
 */
export function formatRemedy(remedy: Remedy): string {
  const parts = remedy.map((step, index) => {
    const isLast = index === remedy.length - 1;
    const words = describeRemedyStep(step);

    if (step.command === undefined) return isLast ? words : ensureFullStop(words);
    return isLast ? `${words} ${step.command}` : `${words} ${step.command} #`;
  });

  return parts.join(' ');
}

/**
 * Formats a remedy for the terminal and for mail. Each command is indented on a line of its own, which a name
 * with a line break cannot imitate.
 */
export function formatRemedyLines(remedy: Remedy): readonly string[] {
  return remedy.flatMap((step) => {
    const words = toOneLine(describeRemedyStep(step));
    return step.command === undefined ? [words] : [words, `  ${step.command}`];
  });
}

/** Formats a message for the terminal: a sentence on what is wrong, followed by the lines of the remedy. */
export function formatWithRemedy(text: string, remedy: Remedy): string {
  return `${ensureFullStop(text)} ${formatRemedyForTerminal(remedy)}`.trimEnd();
}

/** Formats a remedy alone as a message for the terminal, with each command on a line of its own. */
export function formatRemedyForTerminal(remedy: Remedy): string {
  return formatRemedyLines(remedy).join('\n');
}
