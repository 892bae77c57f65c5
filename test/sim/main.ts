import './ageing/instruments.js';

// The product must be loaded after the instruments.
await import('./command_line.js');
