// Runs the program with some of its functions replaced by faulty ones. This proves that the tests can fail.

import { existsSync, readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';

/** Takes the real function, class or constant and returns its replacement. */
export type Broken<Real> = (real: Real) => Real;

/**
 * Replaces declarations in these modules by the exports of `variant` with the same names. Calls within a module also
 * use the replacement. Call this before the modules are loaded. Loading a module that has none of the names throws.
 */
export function replaceFunctions(variant: string, modules: readonly string[]): void {
  const exported = readFileSync(new URL(variant), 'utf8').matchAll(/^export const (\w+)/gm);
  const names = [...exported].flatMap(([, name]) => name ?? []);
  replaceDeclarations(names, modules, `import * as broken$ from '${variant}';`);
}

/** Does the same for these names. `declaration` is code that declares `broken$`, an object with their replacements. */
export function replaceDeclarations(
  names: readonly string[],
  modules: readonly string[],
  declaration: string,
): void {
  const missing = modules.filter((url) => !existsSync(new URL(url)));
  if (missing.length > 0) throw new Error(`there is no module ${missing.join(', ')}`);
  registerHooks({
    load: (url, context, next) => {
      const loaded = next(url, context);
      if (!modules.includes(url)) return loaded;
      const source = String(loaded.source);
      const own = names.filter((name) =>
        new RegExp(`^(export )?(async )?(function|class|const) ${name}\\b`, 'm').test(source),
      );
      if (own.length === 0) throw new Error(`${url} has none of ${names.join(', ')}`);
      const writable = source.replace(/^export const /gm, 'export let ');
      const replaced = own.map((name) => `${name} = broken$.${name}(${name});`);
      return {
        ...loaded,
        source: [writable, declaration, ...replaced].join('\n'),
      };
    },
  });
}
