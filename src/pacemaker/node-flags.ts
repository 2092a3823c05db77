// Interprets the flags that crm_mon reports for a node.

/** Whether Pacemaker has a node as down, and does not want to fence it. That is no proof that the node is off. */
export function isCleanlyDown(node: Readonly<Record<'online' | 'pending' | 'unclean', boolean>>): boolean {
  return !(node.online || node.pending || node.unclean);
}
