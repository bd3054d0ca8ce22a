import crypto, { type webcrypto } from "node:crypto";

// Synchronous versions of the Web Crypto calls that JWT libraries such as jose use. The originals run on the thread
// pool, outside virtual time.

type Data = ArrayBuffer | NodeJS.ArrayBufferView;
type Algorithm = string | { name: string; hash?: Algorithm; saltLength?: number };
type Key = webcrypto.CryptoKey;

const toBytes = (data: Data): Buffer =>
  ArrayBuffer.isView(data) ? Buffer.from(data.buffer, data.byteOffset, data.byteLength) : Buffer.from(data);
const readName = (algorithm: Algorithm): string =>
  (typeof algorithm === "string" ? algorithm : algorithm.name).toUpperCase();
const nameHash = (algorithm: Algorithm): string => readName(algorithm).replace("-", "");

export async function digest(algorithm: Algorithm, data: Data): Promise<ArrayBuffer> {
  return new Uint8Array(crypto.createHash(nameHash(algorithm)).update(toBytes(data)).digest()).buffer;
}

/** Whether a signature algorithm is deterministic. The others use OpenSSL's random source, which cannot be seeded. */
export const isDeterministicSignature = (algorithm: Algorithm): boolean =>
  !/^(ECDSA|RSA-PSS|ML-DSA)/.test(readName(algorithm));

/** Whether a Web Crypto call encrypts with RSA-OAEP, whose random padding cannot be seeded. */
export function usesRandomPadding(method: string, args: readonly unknown[]): boolean {
  const algorithm = { encrypt: args[0], wrapKey: args[3] }[method];
  return /^RSA-OAEP$/i.test(Object(algorithm).name ?? algorithm);
}

function toNodeKey(algorithm: Algorithm, key: Key, usage: "sign" | "verify") {
  if (readName(algorithm) !== readName(key.algorithm) || !key.usages.includes(usage))
    throw new DOMException(`Unable to use this key to ${usage}`, "InvalidAccessError");
  const { hash, saltLength } = { ...Object(algorithm), ...key.algorithm } as Exclude<Algorithm, string>;
  const padding = readName(algorithm) === "RSA-PSS" && { padding: crypto.constants.RSA_PKCS1_PSS_PADDING, saltLength };
  const input = { key: crypto.KeyObject.from(key), dsaEncoding: "ieee-p1363" as const, ...padding };
  return { hash: hash ? nameHash(hash) : null, input };
}

function makeSignature(algorithm: Algorithm, key: Key, data: Data, usage: "sign" | "verify"): Buffer {
  const { hash, input } = toNodeKey(algorithm, key, usage);
  if (key.type !== "secret") return crypto.sign(hash, toBytes(data), input);
  return crypto.createHmac(hash!, input.key).update(toBytes(data)).digest();
}

export async function sign(algorithm: Algorithm, key: Key, data: Data): Promise<ArrayBuffer> {
  return new Uint8Array(makeSignature(algorithm, key, data, "sign")).buffer;
}

export async function verify(algorithm: Algorithm, key: Key, signature: Data, data: Data): Promise<boolean> {
  if (key.type === "secret") return makeSignature(algorithm, key, data, "verify").equals(toBytes(signature));
  const { hash, input } = toNodeKey(algorithm, key, "verify");
  return crypto.verify(hash, toBytes(data), input, toBytes(signature));
}
