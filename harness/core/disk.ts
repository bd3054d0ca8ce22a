let usesDisk = false;

function runWith<Value>(disk: boolean, work: () => Value): Value {
  const before = usesDisk;
  usesDisk = disk;
  try {
    return work();
  } finally {
    usesDisk = before;
  }
}

/** Runs Holdfast's own code, such as module compilation, against the real file system instead of the simulated one. */
export const withRealFileSystem = <Value>(work: () => Value): Value => runWith(true, work);

/** Switches back to the simulated file system inside `withRealFileSystem`, for work that may call the user's code. */
export const withSimulatedFileSystem = <Value>(work: () => Value): Value => runWith(false, work);

export const usesRealFileSystem = (): boolean => usesDisk;
