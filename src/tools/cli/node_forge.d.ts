/** The part of node-forge that certificates.ts uses. The package has no types. */
declare module 'node-forge' {
  interface PrivateKey {
    sign(): string;
  }
  interface PublicKey {
    readonly e: unknown;
  }
  interface Attribute {
    readonly name: string;
    readonly value: string;
    readonly valueTagClass: number;
  }
  interface Certificate {
    publicKey: PublicKey;
    serialNumber: string;
    /** The signed part. sign() sets it before it calls the key. */
    readonly tbsCertificate: object;
    readonly validity: { notBefore: Date; notAfter: Date };
    readonly subject: { readonly attributes: Attribute[] };
    setSubject(attributes: readonly Attribute[]): void;
    setIssuer(attributes: readonly Attribute[]): void;
    setExtensions(extensions: readonly object[]): void;
    getExtension(name: 'subjectKeyIdentifier'): { readonly subjectKeyIdentifier: string } | null;
    generateSubjectKeyIdentifier(): { toHex(): string };
    sign(key: PrivateKey, digest: object): void;
  }
  const forge: {
    readonly asn1: { readonly Type: { readonly UTF8: number }; toDer(value: object): { getBytes(): string } };
    readonly util: { decodeUtf8(bytes: string): string; hexToBytes(hex: string): string };
    readonly md: { readonly sha256: { create(): object } };
    readonly pki: {
      createCertificate(): Certificate;
      certificateFromPem(pem: string): Certificate;
      certificateToPem(certificate: Certificate): string;
      publicKeyFromPem(pem: string): PublicKey;
    };
  };
  export default forge;
}
