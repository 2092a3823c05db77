// Stands in for node:test during a mutation run. It only collects the tests, so that one process can run them often.

type Body = () => unknown;

export const collected: { readonly name: string; readonly run: Body }[] = [];

const titles: string[] = [];

export function describe(title: string, define: Body): void {
  titles.push(title);
  define();
  titles.pop();
}

export function it(title: string, run: Body): void {
  collected.push({ name: [...titles, title].join(': '), run });
}

export const test = it;
