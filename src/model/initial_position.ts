/** The log position at which every initial replica of a shard starts. Lower positions are reserved. */
export const initialPosition = Object.freeze({ index: 5, term: 5 });
