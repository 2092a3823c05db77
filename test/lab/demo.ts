import { makePackage } from '../../packaging/deb/package.ts';
import { isVagrant } from './backend.ts';
import { runRealDemo } from './demo-real.ts';

/**
 * `npm run demo`: a node dies, then the master. With root this happens on three real hosts, otherwise with stub
 * programs.
 */
const started = performance.now();
const print = (line: string): void =>
  console.log(`${((performance.now() - started) / 1000).toFixed(1).padStart(7)} s  ${line}`);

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
