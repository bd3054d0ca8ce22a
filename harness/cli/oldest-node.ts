/** The oldest major version of Node on which Holdfast runs. `engines` in package.json has the same number. */
export const OLDEST_NODE = 26;
