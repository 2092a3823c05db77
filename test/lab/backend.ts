// The hosts of a lab are namespaces. With LAB=vagrant they are the virtual machines of test/vagrant.

const { LAB = '' } = process.env;
if (!['', 'namespaces', 'vagrant'].includes(LAB))
  throw new Error(`LAB is "${LAB}". Use namespaces or vagrant`);

export const isVagrant = LAB === 'vagrant';

/** Every time limit of the lab is multiplied by this. Emulated machines are about ten times slower. */
export const slowness = isVagrant ? 10 : 1;
