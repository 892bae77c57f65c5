version: v2
modules:
  - path: proto
lint:
  use: [STANDARD, COMMENT_SERVICE, COMMENT_RPC, COMMENT_MESSAGE]
  except:
    # Services carry the names of the design: Kv, RaftTransport, Placement, Admin.
    - SERVICE_SUFFIX
  ignore_only:
    # The name of this package is a standard.
    PACKAGE_VERSION_SUFFIX: [proto/google]
breaking:
  use: [FILE]
