// Replaces functions of the program by those of the variant in BROKEN_VARIANT.

import { replaceFunctions } from './replace.ts';
import { VARIANTS } from './variants.ts';

const variant = VARIANTS.find(({ name }) => name === process.env.BROKEN_VARIANT);
if (variant === undefined) throw new Error('BROKEN_VARIANT names no variant');
replaceFunctions(
  new URL(`${variant.name}.ts`, import.meta.url).href,
  variant.replaces.map((source) => new URL(`../../../${source}`, import.meta.url).href),
);
