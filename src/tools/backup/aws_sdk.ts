/**
 * The part of the AWS SDK that backups use. scripts/bundle_aws_sdk.js joins it with its dependencies into one
 * file, because the SDK's packages would otherwise be the largest part of an installation. Import only its
 * types: the packages are not installed with Skerry.
 */
export {
  DeleteObjectCommand,
  GetObjectCommand,
  paginateListObjectsV2,
  PutObjectCommand,
  S3Client,
} from '@aws-sdk/client-s3';
export { loadConfig } from '@smithy/core/config';
