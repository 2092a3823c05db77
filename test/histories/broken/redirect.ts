// Takes the fix out of the program that BROKEN_VARIANT names. Load this file with `node --import`.

import { replaceFunctions } from '../../campaign/broken/replace.ts';
import { VARIANTS } from './variants.ts';

for (const { name, replaces } of VARIANTS.filter(({ name }) => name === process.env.BROKEN_VARIANT)) {
  const modules = replaces.map((path) => import.meta.resolve(`../../../src/${path}`));
  replaceFunctions(import.meta.resolve(`./${name}.ts`), modules);
}
