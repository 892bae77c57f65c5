/**
 * uPlot creates a number format for the browser's language while it loads. Some browsers report one that Intl
 * rejects ("en-US@posix"), which would leave the page blank. The dashboard is always in English.
 */
Object.defineProperty(navigator, 'language', { value: 'en' });
