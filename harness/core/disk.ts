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

/** Runs work of Holdfast itself, such as translating a module. It uses the real disk, and not the files of a schedule. */
export const onDisk = <Value>(work: () => Value): Value => runWith(true, work);

/** Within `onDisk`, runs work that may call the user's code. */
export const offDisk = <Value>(work: () => Value): Value => runWith(false, work);

export const isOnDisk = (): boolean => usesDisk;
