// The URL paths that the maintenance daemon serves. They have their own module, so that the HTTP server can
// import them without the code that renders the pages.

/** The paths that upstream's ganeti-maintd(8) defines. */
const MAINTD_PATHS = ['/1/status', '/1/jobs', '/1/evacuated', '/1', '/'] as const;

/** All paths that the maintenance daemon serves. */
export const HTTP_PATHS = ['/ui', '/why', '/metrics', ...MAINTD_PATHS] as const;

export type HttpPath = (typeof HTTP_PATHS)[number];
