// The changes that need no permission: ganeti-ha writes its own node attributes and cluster properties.
// The permissions table derives its conditions from these records, so they must always be writable.

export {
  deleteAttributeOf,
  setAttributeOf,
  setMemberOrRemoteAttribute,
  setNodeAttribute,
  setPromotionScore,
  setTimestampedAttribute,
} from '../pacemaker/changes/attributes.ts';
export { deleteDistrust, storeDistrust } from '../pacemaker/changes/distrust.ts';
export {
  deleteProperties,
  deleteProperty,
  raiseAdminEpoch,
  setProperties,
  setProperty,
} from '../pacemaker/changes/properties.ts';
