// The paths that the maintenance daemon answers. Its HTTP server loads nothing else of this folder.

/** `/` and those below `/1` are from ganeti-maintd(8). */
export const HTTP_PATHS = ['/ui', '/metrics', '/1/status', '/1/jobs', '/1/evacuated', '/1', '/'] as const;

export type HttpPath = (typeof HTTP_PATHS)[number];
