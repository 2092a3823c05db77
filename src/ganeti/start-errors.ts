// Recognizes the errors of failed starts, and finds the causes that Ganeti's own messages leave out.

/** Whether an error only says that disks were not activated. The cause is then in the job's log. */
export function isDiskActivationError(error: string): boolean {
  return /Disk consistency error|Can't activate the instance's disks|Cannot activate block devices/.test(
    error,
  );
}

/**
 * Returns the last warning of an opcode about a disk that it could not activate (instance_storage.py,
 * AssembleInstanceDisks). Later warnings concern the cleanup, and an offline secondary node fails no start.
 */
export function findDiskActivationCause(log: readonly string[]): string | undefined {
  const warning = log
    .map((entry) => /Could not prepare block device .*/s.exec(entry)?.[0])
    .findLast((text) => text !== undefined && !text.includes('marked offline'));

  return warning && quoteLog(warning.replace(/ \(is_primary=\w+, pass=\d\)/, ''));
}

/** Whether Ganeti has stopped waiting for a call that the node had accepted. The text is libcurl's. */
export function isAbandonedCallError(error: string): boolean {
  return error.includes('Error 28: Operation timed out');
}

/** Whether the cause of a failed start is a timeout that the node itself has reported for a disk. */
export function isStorageTimeoutError(cause: string): boolean {
  return /(?:Error while assembling disk|QEMU on \S+): .*timed out/.test(cause);
}

/** Whether QEMU has ended during a start. It then writes its error to its own log (hv_kvm, _RunKVMCmd). */
export function isQemuExitError(error: string): boolean {
  return error.includes('Hypervisor error: Failed to start instance');
}

/** Returns the cause of a failed start from QEMU's log, or the job's own error if the log is empty or older. */
export function findQemuCause(
  {
    error,
    readQemuLogSinceMs: beganMs,
  }: { readonly error?: string | undefined; readonly readQemuLogSinceMs?: number | undefined },
  log: { readonly node: string; readonly text: string; readonly writtenMs: number } | undefined,
): string | undefined {
  const isOfThisStart = log !== undefined && beganMs !== undefined && log.writtenMs >= beganMs;
  if (!isOfThisStart || log.text === '') return error;

  // Ganeti's error is worth keeping if QEMU has not ended by itself, for example after a signal.
  const quotation = `QEMU on ${log.node}: ${quoteLog(log.text)}`;
  return error?.includes('exit code 1 ') ? quotation : `${error}; ${quotation}`;
}

/** Returns the kind of lock that a start has met, if its cause shows one. */
export function findLockKind(cause: string): 'file' | 'rbd' | undefined {
  // With any other error number, locking itself is broken on that node.
  const isFileLocked =
    /Failed to (?:get (?:shared )?"[a-z ]+" lock|lock byte \d+)\b(?!: (?!Resource temporarily))/.test(cause);
  if (isFileLocked) return 'file';

  // The kernel gives this error if it may not blocklist the owner of a lock. A missing or wrong key gives it
  // too, but `rbd` then also reports that it could not log in.
  const isMapDenied = /rbd map failed .*Permission denied/.test(cause);
  const isLoginRefused = /keyring|auth|connect/.test(cause.slice(cause.indexOf('rbd map failed')));
  return isMapDenied && !isLoginRefused ? 'rbd' : undefined;
}

/** How many characters of a long quotation are kept at its beginning and at its end. */
const KEPT = { head: 150, tail: 300 } as const;

/**
 * Turns text from a log into one short line of printable ASCII. Passwords and keys are removed, because QEMU
 * repeats the option that it could not use.
 */
export function quoteLog(text: string): string {
  const line = text
    .replace(/\s+/g, ' ')
    .replace(/[^ -~]/g, '?')
    .replace(/\b(key|password|secret|data)("?=|": ?")[^ ,:"]+/gi, '$1$2***')
    .replace(/:\/\/[^ /@]+@/g, '://***@')
    .trim();

  if (line.length <= KEPT.head + KEPT.tail) return line;
  return `${line.slice(0, KEPT.head)} ... ${line.slice(-KEPT.tail)}`;
}
