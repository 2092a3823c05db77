// The timeout of a wait for a socket or a child process.

/**
 * Calls `onTimeout` after `timeoutMs`, and returns a function that cancels the call.
 *
 * Node.js runs expired timers before it polls for input. A process that was busy or starved for longer than the
 * timeout would therefore blame a peer whose answer has long arrived. `onTimeout` is called only after one more
 * poll, which gives that answer the chance to cancel it.
 */
export function startTimeout(timeoutMs: number, onTimeout: () => void): () => void {
  let afterPoll: NodeJS.Immediate | undefined;
  const timer = setTimeout(() => {
    afterPoll = setImmediate(onTimeout);
  }, timeoutMs);

  return () => {
    clearTimeout(timer);
    clearImmediate(afterPoll);
  };
}
