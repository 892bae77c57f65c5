version: v2
clean: true
plugins:
  - local: node_modules/ts-proto/protoc-gen-ts_proto
    out: src/gen
    opt:
      - outputServices=grpc-js
      - esModuleInterop=true
      - importSuffix=.js
      - forceLong=number
      - oneof=unions-value
      - enumsAsLiterals=true
      - removeEnumPrefix=true
      - outputJsonMethods=false
      - outputClientImpl=false
      - useExactTypes=false
      - useJsTypeOverride=true
