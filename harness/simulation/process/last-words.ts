/** The descriptor to which a child writes the result of a call that it cannot return from, before it ends. */
export const LAST_WORDS = 3;
