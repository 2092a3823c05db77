// The changes that need no permission: writes to ganeti-ha's own node attributes and cluster properties.
// Permission checks are based on these values, such as a pause, so no check may prevent updating them.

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
