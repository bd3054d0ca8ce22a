/**
 * The file descriptor to which a child process writes its result before exiting, when it is stuck in a call and cannot
 * reply over IPC.
 */
export const EXIT_REPORT_FD = 3;
