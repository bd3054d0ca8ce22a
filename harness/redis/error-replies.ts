// The texts of Redis's error replies that both the faults and the model of Redis send.

export const READ_ONLY = "READONLY You can't write against a read only replica.";
export const LOADING = "LOADING Redis is loading the dataset in memory";
export const OUT_OF_MEMORY = "OOM command not allowed when used memory > 'maxmemory'.";
export const BUSY = "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
