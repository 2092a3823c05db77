// Stands in for node:test during a mutation run. It only collects the tests, so that one process can run them often.

type Body = () => unknown;

interface Suite {
  readonly title: string;
  readonly beforeEach: Body[];
  readonly afterEach: Body[];
}

export const collected: { readonly name: string; readonly run: Body }[] = [];

/** The suites that are being defined, from the outermost to the innermost. */
const openSuites: Suite[] = [];

/** The functions that the running test has passed to `after`. Undefined while no test runs. */
let cleanups: Body[] | undefined;

/** Collects the tests of one file, whose hooks must not apply to other files. */
export async function collectFile(path: string): Promise<void> {
  openSuites.push({ title: path, beforeEach: [], afterEach: [] });
  await import(path);
  openSuites.pop();
}

export function describe(title: string, define: Body): void {
  openSuites.push({ title, beforeEach: [], afterEach: [] });
  define();
  openSuites.pop();
}

export function it(title: string, body: Body): void {
  const suites = [...openSuites];
  const name = [...suites.map((suite) => suite.title), title].join(': ');
  collected.push({ name, run: () => runWithHooks(suites, body) });
}

export const test = it;

export function beforeEach(hook: Body): void {
  openSuites.at(-1)?.beforeEach.push(hook);
}

export function afterEach(hook: Body): void {
  openSuites.at(-1)?.afterEach.push(hook);
}

/** Runs the hook at the end of the running test. Outside a test, it runs when the process exits. */
export function after(hook: Body): void {
  if (cleanups === undefined) {
    process.once('exit', hook);
  } else {
    cleanups.push(hook);
  }
}

async function runWithHooks(suites: readonly Suite[], body: Body): Promise<void> {
  const hooks = suites.flatMap((suite) => suite.afterEach);
  cleanups = hooks;
  try {
    for (const hook of suites.flatMap((suite) => suite.beforeEach)) await hook();
    await body();
  } finally {
    cleanups = undefined;
    for (const hook of hooks.toReversed()) await hook();
  }
}
