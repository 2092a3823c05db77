// The changes that need no permission: ganeti-ha writes its own node attributes and cluster properties.
// The conditions of the table are derived from these records, so they must be writable in every situation.

export {
  deleteAttributeOf,
  setAttributeOf,
  setAttributeOfAny,
  setNodeAttribute,
  setNodeMark,
  setPromotionScore,
} from '../pacemaker/changes/attributes.ts';
export { deleteDistrust, storeDistrust } from '../pacemaker/changes/distrust.ts';
export {
  deleteProperties,
  deleteProperty,
  raiseAdminEpoch,
  setProperties,
  setProperty,
} from '../pacemaker/changes/properties.ts';
