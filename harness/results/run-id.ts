/** Matches the id of a run, which is also the name of its folder: `lock-20260102T030405Z-3f9a1c`. */
export const RUN_ID_PATTERN = /[a-z]+-\d{8}T\d{6}Z-[\da-f]{6}/;
