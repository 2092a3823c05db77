// The paths that the maintenance daemon answers. Its HTTP server loads nothing else of this folder.

/** These are from ganeti-maintd(8). */
const MAINTD_PATHS = ['/1/status', '/1/jobs', '/1/evacuated', '/1', '/'] as const;

export const HTTP_PATHS = ['/ui', '/why', '/metrics', ...MAINTD_PATHS] as const;

export type HttpPath = (typeof HTTP_PATHS)[number];
