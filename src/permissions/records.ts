// The changes that need no permission: writes to ganeti-ha's own node attributes and cluster properties.
//
// The permission checks depend on these values. For example, a pause must not forbid ending that pause.

export {
  deleteAttributeOnNode,
  setAttributeOnNode,
  setLocalNodeAttribute,
  setMemberOrRemoteAttribute,
  setPromotionScore,
  setTimestampedAttribute,
} from '../pacemaker/changes/attributes.ts';
export { deleteFenceDeviceBan, storeFenceDeviceBan } from '../pacemaker/changes/fence-device-bans.ts';
export {
  deleteProperties,
  raiseAdminEpoch,
  setProperties,
  setProperty,
} from '../pacemaker/changes/properties.ts';
