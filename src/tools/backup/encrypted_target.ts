import { createCipheriv, createDecipheriv, hkdfSync, randomBytes } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { detectEncoding } from '../../base/config/text_encoding.js';
import { errorMessage } from '../../base/thrown.js';
import { BackupError, type BackupTarget } from './backup_target.js';

/**
 * Client-side encryption of a backup location. Each file has this format, version 1:
 *
 *     "SKERRYE1" ‖ key id (8 bytes) ‖ salt (32) ‖ AES-256-GCM ciphertext ‖ authentication tag (16)
 *
 * HKDF-SHA-256 derives each file's key and nonce from the master key and the random salt, so the number of
 * files per master key is unlimited. The header and the file's name are authenticated, so a file cannot be
 * substituted for another. The key id only distinguishes a wrong key from a damaged file.
 */
const magic = Buffer.from('SKERRYE1');
const keyBytes = 32;
const keyIdBytes = 8;
const saltBytes = 32;
const nonceBytes = 12;
const tagBytes = 16;
const saltOffset = magic.length + keyIdBytes;
const headerBytes = saltOffset + saltBytes;

/** Matches the SHA-256 at the end of a chunk's name, with the folder that repeats its first two digits. */
const hashInName = /(?<=[/.])([0-9a-f]{2}\/)?([0-9a-f]{64})$/;

export function isEncrypted(file: Buffer): boolean {
  return file.subarray(0, magic.length).equals(magic);
}

/** Reads a 256-bit key that is stored as hex, as base64 or as raw bytes. @throws BackupError KEY */
export async function readKeyFile(path: string): Promise<Buffer> {
  const content = await readFile(path).catch((error: unknown) => {
    throw new BackupError('KEY', `the key file cannot be read: ${errorMessage(error)}`, error);
  });
  // Editors and PowerShell add a byte order mark, which the decoder removes.
  const encoding = detectEncoding(content);
  const text = new TextDecoder(encoding === 'utf-32' ? 'utf-8' : encoding).decode(content).trim();
  if (/^[0-9a-f]{64}$/i.test(text)) return Buffer.from(text, 'hex');
  if (/^[\w+/-]{43}=?$/.test(text)) return Buffer.from(text, 'base64');
  // A line of text with 32 characters is a password or a shorter key, and is too weak.
  if (content.length === keyBytes && !/^[\x20-\x7e]*$/.test(content.toString('latin1').trim())) return content;
  throw new BackupError('KEY', `${path} does not contain a 256-bit key: create one with \`openssl rand -hex 32\``);
}

export class EncryptedTarget implements BackupTarget {
  readonly #target: BackupTarget;
  readonly #key: Buffer;
  readonly #keyId: Buffer;
  readonly #nameKey: Buffer;

  constructor(target: BackupTarget, key: Buffer) {
    this.#target = target;
    this.#key = key;
    this.#keyId = this.#derive('key id', keyIdBytes);
    this.#nameKey = this.#derive('names', keyBytes);
  }

  async put(name: string, content: Buffer): Promise<void> {
    const header = Buffer.concat([magic, this.#keyId, randomBytes(saltBytes)]);
    const cipher = createCipheriv('aes-256-gcm', ...this.#keyAndNonce(header));
    cipher.setAAD(Buffer.concat([header, Buffer.from(name)]));
    const file = Buffer.concat([header, cipher.update(content), cipher.final(), cipher.getAuthTag()]);
    await this.#target.put(this.#convertName(name, createCipheriv), file);
  }

  async get(name: string): Promise<Buffer | null> {
    const storedName = this.#convertName(name, createCipheriv);
    const file = await this.#target.get(storedName);
    if (file === null) return null;
    try {
      if (!isEncrypted(file) || file.length < headerBytes + tagBytes) throw new Error('its header is invalid');
      const header = file.subarray(0, headerBytes);
      const decipher = createDecipheriv('aes-256-gcm', ...this.#keyAndNonce(header));
      decipher.setAAD(Buffer.concat([header, Buffer.from(name)])).setAuthTag(file.subarray(-tagBytes));
      return Buffer.concat([decipher.update(file.subarray(headerBytes, -tagBytes)), decipher.final()]);
    } catch (error) {
      throw new BackupError('DAMAGED', `${storedName} is corrupt or was modified: it cannot be decrypted`, error);
    }
  }

  async list(folder: string): Promise<string[]> {
    return (await this.#target.list(folder)).map((name) => this.#convertName(name, createDecipheriv)).sort();
  }

  remove(name: string): Promise<void> {
    return this.#target.remove(this.#convertName(name, createCipheriv));
  }

  /** Whether an encrypted file was written with this target's key. */
  matchesKey(file: Buffer): boolean {
    return file.subarray(magic.length, saltOffset).equals(this.#keyId);
  }

  #derive(purpose: string, bytes: number, salt: Buffer = Buffer.alloc(0)): Buffer {
    return Buffer.from(hkdfSync('sha256', this.#key, salt, `skerry backup ${purpose}`, bytes));
  }

  #keyAndNonce(header: Buffer): [key: Buffer, nonce: Buffer] {
    const derived = this.#derive('file', keyBytes + nonceBytes, header.subarray(saltOffset));
    return [derived.subarray(0, keyBytes), derived.subarray(keyBytes)];
  }

  /**
   * Encrypts or decrypts the hash in a chunk's name, with which a reader could otherwise confirm a guess of
   * the content. The encryption is deterministic, so that backups still share unchanged chunks.
   */
  #convertName(name: string, create: typeof createCipheriv | typeof createDecipheriv): string {
    return name.replace(hashInName, (_all, folder: string | undefined, hash: string) => {
      const cipher = create('aes-256-cbc', this.#nameKey, Buffer.alloc(16)).setAutoPadding(false);
      const converted = Buffer.concat([cipher.update(Buffer.from(hash, 'hex')), cipher.final()]).toString('hex');
      return folder === undefined ? converted : `${converted.slice(0, 2)}/${converted}`;
    });
  }
}
