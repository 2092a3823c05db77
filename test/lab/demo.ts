// npm run demo: a node dies, then the master. With root this happens on three real hosts, otherwise with stubs.

import { makePackage } from '../../packaging/deb/package.ts';
import { isVagrant } from './backend.ts';
import { runRealDemo } from './demo-real.ts';

const startedMs = performance.now();
const print = (line: string): void =>
  console.log(`${((performance.now() - startedMs) / 1000).toFixed(1).padStart(7)} s  ${line}`);

print('building the binary and the package');
await makePackage();
if (isVagrant || process.getuid?.() === 0) {
  await runRealDemo(print);
} else {
  print(
    'not root: no namespaces, so no real cluster. The compiled agents run the demo against recorded stubs.',
  );
  const { runStubDemo } = await import('./demo-stubs.ts');
  await runStubDemo(print);
}
