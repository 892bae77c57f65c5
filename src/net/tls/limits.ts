/** TLS limits. */

/** The maximum number of distinct TLS option warnings per process. Each is remembered to avoid repeating it. */
export const tlsWarningsMax = 64;
