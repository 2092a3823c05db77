// The paths that the maintenance daemon answers. Its HTTP server loads nothing else of this folder.

/** The paths that upstream's ganeti-maintd(8) defines. */
const MAINTD_PATHS = ['/1/status', '/1/jobs', '/1/evacuated', '/1', '/'] as const;

/** All paths that the maintenance daemon serves. */
export const HTTP_PATHS = ['/ui', '/why', '/metrics', ...MAINTD_PATHS] as const;

export type HttpPath = (typeof HTTP_PATHS)[number];
