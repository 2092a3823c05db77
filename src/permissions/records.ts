// The changes that need no permission: writes to ganeti-ha's own node attributes and cluster properties.
// Permission checks are based on these values, such as a pause, so no check may prevent updating them.

export {
  deleteAttributeOnNode,
  setAttributeOnNode,
  setMemberOrRemoteAttribute,
  setNodeAttribute,
  setPromotionScore,
  setTimestampedAttribute,
} from '../pacemaker/changes/attributes.ts';
export { deleteFenceDeviceBan, storeFenceDeviceBan } from '../pacemaker/changes/fence-device-bans.ts';
export {
  deleteProperties,
  deleteProperty,
  raiseAdminEpoch,
  setProperties,
  setProperty,
} from '../pacemaker/changes/properties.ts';
