// swift-tools-version: 6.2

import PackageDescription

// Targets stand in rings (docs/ARCHITECTURE.md): pure, edge, shell, executables, tests.
// Imports go downwards only. Tests/Unit/HygieneTests holds the rules that a manifest cannot state.

let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .treatAllWarnings(as: .error),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("MemberImportVisibility"),
]

func pure(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: dependencies, swiftSettings: strict)
}

func api(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .target(
        name: name, dependencies: ["StoreAPI", "Telemetry"] + dependencies, swiftSettings: strict)
}

func test(_ name: String, _ dependencies: [Target.Dependency]) -> Target {
    .testTarget(name: name, dependencies: dependencies, swiftSettings: strict)
}

let log: Target.Dependency = .product(name: "Logging", package: "swift-log")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioHTTP2: Target.Dependency = .product(name: "NIOHTTP2", package: "swift-nio-http2")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioHPACK: Target.Dependency = .product(name: "NIOHPACK", package: "swift-nio-http2")
let asn1: Target.Dependency = .product(name: "SwiftASN1", package: "swift-asn1")
let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
let arguments: Target.Dependency = .product(
    name: "ArgumentParser", package: "swift-argument-parser")
let lifecycle: Target.Dependency = .product(
    name: "ServiceLifecycle", package: "swift-service-lifecycle")
let lifecycleTesting: Target.Dependency = .product(
    name: "ServiceLifecycleTestKit", package: "swift-service-lifecycle")
let unixSignals: Target.Dependency = .product(
    name: "UnixSignals", package: "swift-service-lifecycle")
let httpClient: Target.Dependency = .product(name: "AsyncHTTPClient", package: "async-http-client")
let metrics: Target.Dependency = .product(name: "Metrics", package: "swift-metrics")
let metricsTesting: Target.Dependency = .product(name: "MetricsTestKit", package: "swift-metrics")
let tracing: Target.Dependency = .product(name: "Tracing", package: "swift-distributed-tracing")
let memoryTracing: Target.Dependency = .product(
    name: "InMemoryTracing", package: "swift-distributed-tracing")
let httpTypes: Target.Dependency = .product(name: "HTTPTypes", package: "swift-http-types")

let package = Package(
    name: "spine-record-store",
    products: [
        .executable(name: "spined", targets: ["spined"]),
        .executable(name: "spinectl", targets: ["spinectl"]),
        .executable(name: "simulate", targets: ["simulate"]),
        .library(name: "SpineClient", targets: ["SpineClient"]),
        .library(name: "SpineFHIR", targets: ["SpineFHIR"]),
        .library(name: "SpineSigning", targets: ["SpineSigning"]),
        .library(name: "SpineTesting", targets: ["SpineTesting"]),
    ],
    traits: [
        .trait(
            name: "PlantedBugs",
            description: "Mistakes for the simulator to find. Never enabled in what ships.")
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-http2", from: "1.46.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-asn1", from: "1.7.4"),
        .package(url: "https://github.com/apple/swift-protobuf", from: "1.39.0"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.1.0"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-http-types", from: "1.3.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.0.0"),
        .package(url: "https://github.com/swift-server/async-http-client", from: "1.37.0"),
        .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
        .package(url: "https://github.com/apple/swift-metrics", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing", from: "1.7.3"),
    ],
    targets: [
        // Pure ring: values in, values out. No Foundation, NIO, logging, clock, randomness, async.
        // The one thing in C beneath it: instructions that Swift does not reach.
        .target(name: "CChecksum"),
        pure("Primitives", ["CChecksum"]),
        pure("Consensus", ["Primitives", deque]),
        pure("MultiRaft", ["Primitives", "Consensus", heap]),
        pure("ReplicatedLog", ["Primitives"]),
        pure("RecordModel", ["Primitives"]),
        pure("StorageEngine", ["Primitives"]),
        pure("BoltFile", ["Primitives"]),
        pure("RecordStore", ["Primitives", "RecordModel", "StorageEngine", heap]),
        pure("Transactions", ["Primitives", "RecordModel"]),
        pure("Transfers", ["Primitives", "RecordModel", "Transactions"]),
        pure(
            "Simulation",
            [
                "JSON", "Primitives", "Consensus", "ReplicatedLog", "MultiRaft", "RecordModel",
                "StorageEngine", "RecordStore", "Transactions", "Transfers", heap,
            ]),
        .target(
            name: "Coordination", dependencies: ["RecordModel", "Transactions"],
            swiftSettings: strict),
        pure("JSON"),
        pure("Diagnosis", ["Primitives", "MultiRaft"]),
        pure("AccessModel", ["Primitives", "RecordModel", "JSON"]),
        .target(
            name: "FHIRCore", dependencies: ["JSON"], exclude: ["Tables/generate.py"],
            swiftSettings: strict),
        .target(
            name: "FHIRSchema", dependencies: ["JSON"], exclude: ["Tables/generate.py"],
            swiftSettings: strict),
        pure("SNOMED", ["FHIRCore", "Primitives"]),
        pure("FHIRPath", ["FHIRCore", "FHIRSchema", "JSON"]),
        pure("FHIRValidation", ["FHIRCore", "FHIRPath", "FHIRSchema", "JSON", "XMLReading"]),
        .target(
            name: "FHIRTerminology", dependencies: ["FHIRCore", "FHIRPath", "JSON", "SNOMED"],
            exclude: ["Tables/generate.py"], swiftSettings: strict),
        pure(
            "FHIRProfiles",
            ["FHIRCore", "FHIRPath", "FHIRSchema", "FHIRTerminology", "FHIRValidation", "JSON"]),
        pure(
            "FHIRSearch",
            [
                "FHIRCore", "FHIRPath", "FHIRSchema", "FHIRValidation", "JSON", "Primitives",
                "RecordModel", "RecordStore", heap,
            ]),

        pure("EarlierTerms", ["RecordStore"]),
        pure("Sealing"),
        pure(
            "NHSRecords",
            [
                "RecordModel", "AccessModel", "FHIRCore", "FHIRPath", "FHIRSearch",
                "FHIRValidation", "JSON", "Primitives", "FHIRSchema", "XMLReading", "Sealing",
            ]),

        // Edge ring: one door each to C libraries and to the wire.
        .systemLibrary(
            name: "CRocksDB", pkgConfig: "rocksdb", providers: [.apt(["librocksdb-dev"])]),
        .systemLibrary(name: "COpenSSL", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .systemLibrary(
            name: "CJemalloc", pkgConfig: "jemalloc", providers: [.apt(["libjemalloc-dev"])]),
        .systemLibrary(name: "CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
        .systemLibrary(name: "CExpat", pkgConfig: "expat", providers: [.apt(["libexpat1-dev"])]),
        .systemLibrary(name: "CZip", pkgConfig: "libzip", providers: [.apt(["libzip-dev"])]),
        .target(
            name: "TerminologyImport", dependencies: ["CZip", "SNOMED", "XMLReading"],
            swiftSettings: strict),
        .target(name: "XMLReading", dependencies: ["CExpat"], swiftSettings: strict),
        .target(
            name: "YAMLReading", dependencies: [.product(name: "Yams", package: "Yams")],
            swiftSettings: strict),
        // Not a dependency of RPC, so that users of SpineClient need no zlib.
        .target(name: "Gzip", dependencies: ["CZlib", nioCore], swiftSettings: strict),
        .target(name: "ResourceLimits", dependencies: [nioCore, log], swiftSettings: strict),
        .target(name: "DispatchShim"),
        .target(name: "RocksDBShim", dependencies: ["CRocksDB", "COpenSSL"]),
        .target(
            name: "RocksDBEngine",
            dependencies: ["Primitives", "StorageEngine", "CRocksDB", "RocksDBShim"],
            swiftSettings: strict),
        .target(
            name: "Cryptography", dependencies: ["TextFiles", "Primitives", "COpenSSL"],
            swiftSettings: strict),
        .target(
            name: "SnapshotArchive",
            dependencies: ["Primitives", "RecordModel", "JSON", "Cryptography", "CZstd"],
            swiftSettings: strict),
        .target(
            name: "ObjectStorage",
            dependencies: [
                "TextFiles", "Cryptography", "JSON", "Primitives", "Threading", "TransportSecurity",
                "XMLReading", "OutgoingHTTP", "RecordModel", nioHTTP1,
            ],
            swiftSettings: strict),
        .target(
            name: "WireProtocol",
            dependencies: ["Primitives", "RecordModel", protobuf],
            exclude: ["Protos"],
            swiftSettings: strict),
        .target(
            name: "PeerProtocol",
            dependencies: ["Primitives", "Consensus", "MultiRaft", "RecordModel"],
            swiftSettings: strict),
        .target(
            name: "BearerTokens",
            dependencies: [
                "TextFiles", "AccessModel", "Cryptography", "JSON", "Primitives",
                "TransportSecurity",
                "OutgoingHTTP", "YAMLReading", "FHIRCore", "FHIRValidation", "RecordModel", log,
                nioCore,
            ],
            swiftSettings: strict),
        .target(
            name: "OutgoingHTTP",
            dependencies: [
                "Primitives", "Threading", "TransportSecurity", httpClient, log, nioCore, nioHTTP1,
                nioPosix,
            ], swiftSettings: strict),
        .plugin(
            name: "StampCommit", capability: .buildTool(), path: "Plugins/StampCommit",
            exclude: ["stamp.sh"]),
        .target(name: "ProductVersion", swiftSettings: strict, plugins: ["StampCommit"]),
        .target(name: "Threading", swiftSettings: strict),
        .target(name: "TextFiles", swiftSettings: strict),
        .target(name: "TimeZones", dependencies: ["FHIRCore"], swiftSettings: strict),
        .target(
            name: "Telemetry", dependencies: ["Primitives", nioCore, log], swiftSettings: strict),
        .target(
            name: "TransportSecurity",
            dependencies: ["TextFiles", asn1, nioCore, nioPosix, nioSSL, log],
            swiftSettings: strict),
        .target(
            name: "RPC",
            dependencies: [
                "Primitives", "TransportSecurity", "ResourceLimits", nioCore, nioPosix, nioHTTP1,
                nioHTTP2, nioHPACK, log, "Telemetry",
            ],
            swiftSettings: strict),

        // Collects the facts for Diagnosis, in `spinectl doctor` and in the console.
        .target(
            name: "Surveys",
            dependencies: [
                "Diagnosis", "MultiRaft", "OutgoingHTTP", "RecordModel", "WireProtocol", protobuf,
            ],
            swiftSettings: strict),

        // The store protocol, and the APIs that see nothing of the node but that protocol.
        .target(
            name: "StoreAPI",
            dependencies: [
                "AccessModel", "Primitives", "Consensus", "MultiRaft", "RecordModel",
                "RecordStore", "WireProtocol", "ResourceLimits", "Telemetry", "Threading", nioCore,
            ],
            swiftSettings: strict),
        api(
            "Routing",
            [
                "Coordination", "Primitives", "RPC", "RecordModel", "RecordStore", "Transactions",
                "ResourceLimits", "WireProtocol", nioCore, protobuf,
            ]),
        api(
            "EtcdAPI",
            [
                "Consensus", "MultiRaft", "Primitives", "RPC", "RecordModel", "RecordStore",
                "ResourceLimits", "Routing", "Threading", "TransportSecurity",
                "WireProtocol", nioCore, nioHTTP1, nioPosix, protobuf, "AccessModel", "JSON",
            ]),
        api(
            "RecordsAPI",
            [
                "Primitives", "RPC", "RecordModel", "RecordStore", "Routing", "WireProtocol",
                nioCore, protobuf,
            ]),
        api(
            "AdminAPI",
            [
                "AccessControl", "AccessModel", "AuditTrail", "Coordination", "Transactions",
                "BackupRepository", "BoltFile", "Consensus", "Cryptography", "MultiRaft",
                "ObjectStorage", "Primitives", "RPC", "RecordModel",
                "RecordStore", "Routing", "Threading", "Transfers", "OutgoingHTTP",
                "TransportSecurity", "WireProtocol", log, nioCore, protobuf,
            ]),
        api(
            "AccessControl",
            [
                "AccessModel", "AuditTrail", "BackupRepository", "Consensus", "Cryptography",
                "JSON", "MultiRaft", "ObjectStorage", "Primitives", "RPC", "RecordModel",
                "RecordStore", "Routing", "Threading", "WireProtocol", log, nioCore,
                protobuf,
            ]),
        api(
            "FHIRAPI",
            [
                "Coordination", "Transactions",
                "AccessControl", "AccessModel", "BearerTokens", "Consensus", "FHIRSearch",
                "FHIRCore", "FHIRDatabase", "FHIRServer", "Threading",
                "Primitives", "RecordModel", "RecordStore", "ResourceLimits", "RPC", "WireProtocol",
                "Routing", "Cryptography", "FHIRTerminology", "SNOMED", "SnapshotArchive",
                "TransportSecurity", nioCore, log, protobuf,
            ]),
        .target(
            name: "NHSStore",
            dependencies: [
                "Cryptography", "FHIRCore", "FHIRDatabase", "FHIRSearch", "FHIRServer",
                "FHIRValidation", "JSON", "NHSRecords", "Primitives", "RecordModel", "RecordStore",
                "Sealing", "Threading",
            ],
            swiftSettings: strict),
        .target(
            name: "NHSAPI",
            dependencies: [
                "AccessModel", "Cryptography", "FHIRCore", "FHIRSearch", "FHIRDatabase",
                "FHIRServer",
                "FHIRValidation", "JSON", "NHSRecords", "Primitives", "RecordModel", "RecordStore",
                "NHSStore", "SNOMED", "Threading",
            ],
            swiftSettings: strict),
        // The console's HTML, CSS and JavaScript, as constants in the binary.
        .target(name: "CConsoleAssets", exclude: ["page"]),
        api(
            "WebConsole",
            [
                "AccessControl", "AccessModel", "AdminAPI", "BackupRepository", "BearerTokens",
                "CConsoleAssets", "Consensus", "FHIRAPI", "FHIRDatabase", "FHIRServer", "JSON",
                "MultiRaft", "Diagnosis", "Surveys",
                "Primitives", "RPC", "RecordModel", "Routing", "WireProtocol", nioCore, protobuf,
            ]),

        // Shell ring: threads, clocks, files, sockets.
        .target(
            name: "NodeRuntime",
            dependencies: [
                "EarlierTerms", "Primitives", "Consensus", "MultiRaft", "ReplicatedLog",
                "RecordModel",
                "StorageEngine", "RecordStore", "RocksDBEngine", "WireProtocol", "RPC",
                "TransportSecurity", "ResourceLimits", "Gzip", "PeerProtocol", "StoreAPI",
                "Coordination",
                "Threading", "Cryptography", "YAMLReading", "Telemetry", nioCore, nioPosix, log,
            ],
            swiftSettings: strict),
        .target(
            name: "AuditTrail",
            dependencies: [
                "AccessModel", "Cryptography", "JSON", "ObjectStorage", "Primitives",
                "RecordModel", "SnapshotArchive", "WireProtocol", protobuf,
            ],
            swiftSettings: strict),
        .target(
            name: "FHIRTools",
            dependencies: [
                "SpineFHIR", "TextFiles", "Primitives", "FHIRCore", "FHIRProfiles", "FHIRSchema",
                "FHIRTerminology", "FHIRValidation", "Cryptography",
                "Gzip", "JSON", "SnapshotArchive", "Threading", "TransportSecurity",
                "OutgoingHTTP", "NHSRecords", "RocksDBEngine", "StorageEngine", nioCore, nioHTTP1,
                "FHIRSearch", log,
            ],
            swiftSettings: strict),
        .target(
            name: "BackupRepository",
            dependencies: [
                "Cryptography", "JSON", "ObjectStorage", "Primitives", "RecordModel",
                "SnapshotArchive", "Threading", "Transfers", "OutgoingHTTP",
            ],
            swiftSettings: strict),
        .target(
            name: "SpineClient",
            dependencies: [
                "TextFiles", "Primitives", "RecordModel", "WireProtocol", "RPC",
                "TransportSecurity", nioCore,
                nioPosix, protobuf, log, metrics, tracing, lifecycle, "JSON",
            ],
            swiftSettings: strict),
        .target(
            name: "SpineFHIR",
            dependencies: [
                "Primitives", "JSON", "OutgoingHTTP", "RPC", "SpineClient", "TransportSecurity",
                httpClient,
                nioCore, nioHTTP1, tracing,
            ],
            swiftSettings: strict),
        // Apart from SpineFHIR, whose users need no OpenSSL.
        .target(
            name: "SpineSigning", dependencies: ["TextFiles", "Cryptography", "SpineFHIR"],
            swiftSettings: strict
        ),
        .target(
            name: "FHIRDatabase",
            dependencies: [
                "Coordination", "Transactions",
                "AccessModel", "FHIRCore", "FHIRPath", "FHIRProfiles", "FHIRSchema", "FHIRSearch",
                "FHIRTerminology", "FHIRValidation", "JSON", "Primitives",
                "RecordModel", "RecordStore", "ResourceLimits", "RPC", "Telemetry", "Threading",
                "WireProtocol", "ObjectStorage", "Cryptography", "SNOMED", nioCore, log, protobuf,
            ],
            swiftSettings: strict),
        .target(
            name: "FHIRServer",
            dependencies: [
                "AccessModel", "FHIRDatabase", "ObjectStorage", "Cryptography",
                "FHIRCore", "FHIRPath", "FHIRProfiles", "FHIRSchema", "FHIRSearch",
                "FHIRTerminology", "FHIRValidation", "Gzip", "JSON", "Primitives",
                "RecordModel", "RecordStore", "ResourceLimits", "Threading", "TransportSecurity",
                "OutgoingHTTP", "RPC", "WireProtocol", httpClient, nioCore,
                nioHTTP1, nioPosix, log, protobuf, "Telemetry", "Sealing", "StoreAPI", "SNOMED",
            ],
            swiftSettings: strict),

        // What the recovery team runs. It takes identities, so the server links none of it.
        // Reads, checks and keeps the chain of backups.
        .target(
            name: "RecoveryRepository",
            dependencies: [
                "AuditTrail", "BackupRepository", "Cryptography", "ObjectStorage", "Primitives",
                "RecordModel", "RecordStore", "SnapshotArchive", "SpineClient", "Threading",
                "WireProtocol",
            ],
            swiftSettings: strict),
        // Makes recovery points, and turns them into a cluster's rows.
        .target(
            name: "RecoveryRestore",
            dependencies: [
                "NHSRecords", "EarlierTerms", "AccessModel", "BackupRepository", "BoltFile",
                "Cryptography",
                "FHIRCore",
                "FHIRSearch", "FHIRValidation", "JSON", "MultiRaft", "NodeRuntime", "ObjectStorage",
                "OperatorTools", "OutgoingHTTP", "Primitives", "RecordModel", "RecordStore",
                "RecoveryRepository", "SnapshotArchive", "SpineClient", "StorageEngine", "StoreAPI",
                protobuf, "Threading", "TimeZones", "Transfers", "WireProtocol",
            ],
            swiftSettings: strict),
        // Says what the archive shows: timelines, later transactions and their impact.
        .target(
            name: "RecoveryAnalysis",
            dependencies: [
                "AccessModel", "AuditTrail", "BackupRepository", "Cryptography", "FHIRCore",
                "FHIRSchema",
                "FHIRSearch", "FHIRValidation", "JSON", "NHSRecords", "Primitives", "RecordModel",
                "RecoveryRepository", "RecoveryRestore", "SnapshotArchive", "SpineClient", protobuf,
                "WireProtocol",
            ],
            swiftSettings: strict),
        // Checks a recovery. It must not import the planner: RecoveryAnalysis or RecoveryUndo.
        .target(
            name: "RecoveryReconciliation",
            dependencies: [
                "AccessModel", "AuditTrail", "BackupRepository", "Cryptography", "FHIRCore",
                "FHIRSearch", "JSON", "Primitives", "RecordModel", "RecoveryRepository",
                "RecoveryRestore", "SpineClient", "StoreAPI", protobuf, "WireProtocol",
            ],
            swiftSettings: strict),
        // Reverts, holds, replays, and `spinectl recover`, which plans and runs them.
        .target(
            name: "RecoveryUndo",
            dependencies: [
                "AccessModel", "BackupRepository", "Cryptography", "FHIRCore", "FHIRSearch", "JSON",
                "FHIRSchema", "FHIRValidation",
                "NHSRecords", "NodeRuntime", "ObjectStorage", "OperatorTools", "Primitives",
                "RecordModel", "RecoveryAnalysis", "RecoveryReconciliation", "RecoveryRepository",
                "RecoveryRestore", "SpineClient", "StoreAPI", protobuf, "WireProtocol",
            ],
            swiftSettings: strict),
        // Rehearses a restore.
        .target(
            name: "RecoveryDrill",
            dependencies: [
                "SpineFHIR", "AccessModel", "BackupRepository", "Cryptography", "FHIRCore",
                "FHIRSearch", "JSON",
                "NodeRuntime", "ObjectStorage", "OutgoingHTTP", "Primitives", "RecordModel",
                "RecordStore", "RecoveryAnalysis", "RecoveryRepository", "RecoveryRestore",
                "SpineClient", "StoreAPI", protobuf, "WireProtocol",
            ],
            swiftSettings: strict),

        // What `spinectl doctor`, `debug`, `context` and `cert` do.
        .target(
            name: "OperatorTools",
            dependencies: [
                "TextFiles", "Cryptography", "Diagnosis", "Gzip", "RPC", "SpineClient",
                "TransportSecurity",
                "WireProtocol", "MultiRaft", "Surveys",
                "Primitives", "RecordModel", "Threading", "Transfers",
                "YAMLReading", "OutgoingHTTP", log, nioCore, nioPosix, protobuf,
            ],
            swiftSettings: strict),

        // For the tests of services that use SpineClient, which need not install what a server needs.
        .target(
            name: "SpineTesting",
            dependencies: [
                "EarlierTerms", "SpineClient", "Primitives", "RecordModel", "RecordStore",
                "StorageEngine",
                "FHIRCore", "WireProtocol", "RPC", "Consensus", "MultiRaft", "ResourceLimits",
                "StoreAPI", "Routing", "EtcdAPI", "RecordsAPI", nioCore, nioPosix, protobuf,
                log,
            ],
            swiftSettings: strict),

        // Converts the data directories of earlier releases. Only `spined` calls it, before it serves.
        .target(
            name: "Migrations",
            dependencies: [
                "AccessModel", "NodeRuntime", "Primitives", "RecordModel", "RecordStore",
                "RocksDBEngine", "StorageEngine", "StoreAPI", "WireProtocol", log,
            ],
            swiftSettings: strict),

        // Executables: composition roots, thin.
        .executableTarget(
            name: "spined",
            dependencies: [
                "NodeRuntime", "FHIRDatabase", "FHIRServer", "FHIRCore", "RPC", "TransportSecurity",
                "RecordModel", "Migrations",
                "RecordStore", "Primitives", "ResourceLimits", "CJemalloc", "StoreAPI",
                "Routing", "EtcdAPI", "RecordsAPI", "AdminAPI", "FHIRAPI", "AccessControl",
                "AccessModel", "AuditTrail", "BearerTokens", "WebConsole", nioCore, nioPosix,
                arguments, log, unixSignals, "Threading", "JSON", "NHSAPI", "WireProtocol",
                "OutgoingHTTP", "DispatchShim", "Telemetry", "ProductVersion", nioHTTP1,
                "Cryptography", "TimeZones", "NHSRecords", "ObjectStorage", "SpineClient",
                "NHSStore",
            ],
            swiftSettings: strict),
        .executableTarget(
            name: "spinectl",
            dependencies: [
                "SpineFHIR", "TextFiles", "StoreAPI", "MultiRaft",
                "SpineClient", "SnapshotArchive", "RecordModel", "Primitives", "WireProtocol",
                "FHIRTools", "Threading", "BackupRepository", "Cryptography", "ObjectStorage",
                "RecoveryAnalysis", "RecoveryDrill", "RecoveryReconciliation", "RecoveryRepository",
                "RecoveryRestore", "RecoveryUndo", "AccessModel", "AuditTrail", "BearerTokens",
                arguments, unixSignals, "FHIRCore", "NodeRuntime", "Diagnosis", "OperatorTools",
                "Transfers", "RecordStore", "FHIRSearch", "OutgoingHTTP", "FHIRValidation",
                "ProductVersion", "NHSRecords", "FHIRDatabase", "JSON", "Surveys",
                "FHIRTerminology", "SNOMED", "TerminologyImport",
            ],
            swiftSettings: strict),

        // `swift build --target Programs` links both, and `--product` takes only one.
        .target(name: "Programs", dependencies: ["spined", "spinectl"], swiftSettings: strict),

        // Links the pure ring alone, so that its optimised build is quick.
        .executableTarget(
            name: "simulate", dependencies: ["Simulation"], swiftSettings: strict),

        // Measurements that decisions rest on; outside the tests.
        .executableTarget(
            name: "layoutbench",
            dependencies: ["Primitives", "StorageEngine", "RocksDBEngine", "RecordStore"],
            path: "Benchmarks/Layout", swiftSettings: strict),
        .executableTarget(
            name: "lostnode", dependencies: ["MultiRaft", "Consensus", "Primitives"],
            path: "Benchmarks/LostNode", swiftSettings: strict),
        .executableTarget(
            name: "writepath",
            dependencies: [
                "Primitives", "RecordModel", "RecordStore", "ReplicatedLog", "RocksDBEngine",
            ],
            path: "Benchmarks/WritePath", swiftSettings: strict),
        .executableTarget(
            name: "loadgenerator", dependencies: ["Primitives", nioCore, nioHPACK, arguments],
            path: "Benchmarks/LoadGenerator", swiftSettings: strict),
        .executableTarget(
            name: "clientguide",
            dependencies: [
                "SpineClient", "SpineTesting", arguments, log, metrics, metricsTesting, tracing,
                memoryTracing, lifecycle, unixSignals, "SpineFHIR", "SpineSigning",
            ],
            path: "Tests/Process/Clients/Guide", swiftSettings: strict),
        .executableTarget(
            name: "clientload", dependencies: ["SpineClient", arguments],
            path: "Tests/Process/Durability/ClientLoad", swiftSettings: strict),
        .executableTarget(
            name: "microbench",
            dependencies: [
                "NodeRuntime", "Consensus", "RecordStore", "RecordModel", "ReplicatedLog",
                "RocksDBEngine", "WireProtocol", "Primitives", protobuf, arguments,
            ],
            path: "Benchmarks/Micro", swiftSettings: strict),

        // Tests.
        .target(name: "TestWidth", path: "Tests/Unit/TestWidth"),
        test("HygieneTests", []),
        test("PrimitivesTests", ["Primitives"]),
        test(
            "AccessTests",
            [
                "AccessControl", "AccessModel", "AuditTrail", "BearerTokens", "Cryptography",
                "JSON", "Primitives", "RecordModel", "RecordStore", "RPC", "SpineTesting",
                "StoreAPI", "Transfers", "BackupRepository", "ObjectStorage", "FHIRAPI",
                "FHIRDatabase", "FHIRServer", "Telemetry", "WireProtocol", nioCore, nioPosix, log,
            ]),
        test(
            "TransportSecurityTests",
            ["OperatorTools", "TransportSecurity", nioCore, nioPosix, log]),
        test(
            "OperatorToolsTests",
            ["Diagnosis", "MultiRaft", "OperatorTools", "Primitives", "Surveys", "WireProtocol"]),
        test("CommandLineTests", ["spinectl", "spined", "NodeRuntime", arguments]),
        test("BoltFileTests", ["BoltFile", "Primitives"]),
        test("ConsensusTests", ["Consensus", "Primitives", deque]),
        test("MultiRaftTests", ["MultiRaft", "Consensus", "Primitives"]),
        test("ReplicatedLogTests", ["ReplicatedLog", "Primitives"]),
        // Damages RocksDB directories, and says what becomes of them: StorageEngineTests runs it.
        .target(name: "FailingFiles", path: "Tests/Unit/FailingFiles"),
        .executableTarget(
            name: "storage-damage",
            dependencies: ["FailingFiles", "RocksDBEngine", "StorageEngine", "Primitives"],
            path: "Tests/Unit/StorageDamage",
            swiftSettings: strict),
        test("StorageEngineTests", ["StorageEngine", "RocksDBEngine", "Primitives"]),
        test("RecordModelTests", ["RecordModel", "Primitives"]),
        test(
            "RecordStoreTests",
            ["EarlierTerms", "RecordStore", "RecordModel", "StorageEngine", "Primitives"]),
        test(
            "SimulationTests",
            [
                "Simulation", "Primitives", "Consensus", "ReplicatedLog", "MultiRaft",
                "RecordModel", "StorageEngine", "RecordStore", "Transfers",
            ]),
        test("FHIRSchemaTests", ["FHIRCore", "FHIRSchema", "JSON"]),
        test("FHIRPathTests", ["FHIRPath", "FHIRSchema", "JSON"]),
        test("SNOMEDTests", ["Primitives", "SNOMED"]),
        test(
            "FHIRValidationTests", ["FHIRCore", "FHIRPath", "FHIRSchema", "FHIRValidation", "JSON"]),
        test("FHIRXMLTests", ["FHIRValidation", "JSON", "XMLReading"]),
        test("FHIRPatchTests", ["FHIRPath", "FHIRValidation", "JSON"]),
        test(
            "FHIRTerminologyTests",
            ["FHIRSchema", "FHIRTerminology", "JSON", "Primitives", "SNOMED", "TerminologyImport"]),
        test("FHIRProfilesTests", ["FHIRProfiles", "FHIRTerminology", "FHIRValidation", "JSON"]),
        test("FHIRToolsTests", ["TextFiles", "FHIRTools", "JSON", "NHSRecords", "Primitives"]),
        test("TerminologyImportTests", ["Primitives", "SNOMED", "TerminologyImport"]),
        test("XMLReadingTests", ["XMLReading"]),
        test("YAMLReadingTests", ["YAMLReading", "Primitives"]),
        test("FHIRCoreTests", ["FHIRCore", "JSON"]),
        .testTarget(
            name: "FHIRServerTests",
            dependencies: [
                "EarlierTerms", "Coordination", "Transactions",
                "FHIRDatabase", "FHIRServer", "FHIRCore", "FHIRSearch", "FHIRSchema",
                "FHIRValidation",
                "JSON",
                "RecordModel", "RecordStore", "StorageEngine",
                "Primitives", "NHSRecords", "RPC", "Transfers", httpTypes, httpClient, nioHTTP1,
                "AccessModel",
                "NHSAPI", "NHSStore", "Cryptography", "TimeZones", nioCore,
                "ObjectStorage", "OutgoingHTTP", nioPosix,
                log,
            ], exclude: ["NHS/Rules", "Lives/Script"], swiftSettings: strict),
        test("SnapshotArchiveTests", ["SnapshotArchive", "RecordModel", "Primitives"]),
        test(
            "RecoveryTests",
            [
                "EarlierTerms", "StoreAPI", "Transactions",
                "FHIRSearch", "BackupRepository", "BoltFile", "Cryptography", "ObjectStorage",
                "Primitives",
                "RecordModel", "RecordStore", "RecoveryAnalysis", "RecoveryDrill",
                "RecoveryReconciliation", "RecoveryRepository", "RecoveryRestore", "RecoveryUndo",
                "SnapshotArchive", "StorageEngine",
                "AccessModel", "AuditTrail", "Transfers", "OutgoingHTTP", "JSON", "NHSRecords",
                "SpineClient", "WireProtocol", "Coordination", "FHIRDatabase", "NHSAPI",
            ]),
        test("WireProtocolTests", ["WireProtocol", "RecordModel", "Primitives", protobuf]),
        test(
            "PeerProtocolTests",
            ["PeerProtocol", "RecordModel", "Consensus", "MultiRaft", "Primitives"]),
        test(
            "RPCTests",
            [
                "RPC", "ResourceLimits", "Gzip", "CZlib", nioCore, nioPosix, nioEmbedded, nioHTTP1,
                nioHTTP2, nioHPACK, log, "TransportSecurity", "Telemetry", "Primitives",
            ]),
        test("ResourceLimitsTests", ["ResourceLimits", nioCore, nioEmbedded, log]),
        test(
            "NodeRuntimeTests",
            [
                "NodeRuntime", "Consensus", "MultiRaft", "ReplicatedLog", "RecordModel",
                "RecordStore",
                "StorageEngine", "RocksDBEngine", "WireProtocol", "RPC", "SpineClient",
                "SnapshotArchive", "Primitives", "PeerProtocol", "Threading", "StoreAPI",
                "Routing", "EtcdAPI", "RecordsAPI", "AdminAPI", nioCore, nioPosix, protobuf,
                log, "BackupRepository", "Cryptography", "TransportSecurity", "Transfers",
                "Coordination", "Transactions", "FHIRAPI", "FHIRDatabase",
            ]),
        test("SpineFHIRTests", ["SpineFHIR", "JSON", "Primitives"]),
        test(
            "SpineClientTests",
            [
                "SpineClient", "SpineTesting", "RecordModel", "WireProtocol", "RPC", "Primitives",
                nioCore, nioPosix, protobuf, log, metrics, metricsTesting, tracing, memoryTracing,
                lifecycle, lifecycleTesting,
            ]),
    ],
    cxxLanguageStandard: .cxx17
)

// The folders of Sources (docs/ARCHITECTURE.md).
let folders: [String: Set<String>] = [
    "Core": [
        "CChecksum", "Consensus", "JSON", "MultiRaft", "Primitives", "RecordModel",
        "RecordStore", "ReplicatedLog", "Simulation", "StorageEngine", "Transactions", "Transfers",
        "Sealing",
    ],
    "Platform": [
        "Coordination",
        "CExpat", "CJemalloc", "COpenSSL", "CRocksDB", "CZip", "CZlib", "CZstd",
        "Cryptography", "Gzip", "RPC", "ResourceLimits", "RocksDBEngine", "RocksDBShim",
        "Threading", "TransportSecurity", "WireProtocol", "XMLReading", "YAMLReading",
        "OutgoingHTTP", "DispatchShim", "Telemetry", "ProductVersion", "TextFiles",
    ],
    "Server": [
        "AccessControl", "AccessModel", "AdminAPI", "AuditTrail", "EarlierTerms", "EtcdAPI",
        "NodeRuntime",
        "PeerProtocol", "RecordsAPI", "Routing", "StoreAPI",
    ],
    "FHIR": [
        "FHIRAPI", "FHIRCore", "FHIRPath", "FHIRProfiles", "FHIRSchema", "FHIRSearch",
        "FHIRDatabase", "FHIRServer", "FHIRTerminology", "FHIRValidation", "TimeZones",
        "BearerTokens", "SNOMED",
    ],
    "NHS": ["NHSAPI", "NHSRecords", "NHSStore"],
    "Backup": ["BackupRepository", "BoltFile", "ObjectStorage", "SnapshotArchive"],
    "Client": ["SpineClient", "SpineFHIR", "SpineSigning", "SpineTesting"],
    "Tools": [
        "CConsoleAssets", "Diagnosis", "FHIRTools", "OperatorTools", "Surveys", "WebConsole",
        "TerminologyImport",
    ],
    "Recovery": [
        "RecoveryAnalysis", "RecoveryDrill", "RecoveryReconciliation", "RecoveryRepository",
        "RecoveryRestore", "RecoveryUndo",
    ],
    "Programs": ["Migrations", "Programs", "simulate", "spinectl", "spined"],
]
for target in package.targets where target.isTest {
    target.path = "Tests/Unit/\(target.name)"
    target.dependencies.append("TestWidth")
}
for target in package.targets where target.path == nil {
    guard let folder = folders.first(where: { $0.value.contains(target.name) })?.key else {
        fatalError("the target \(target.name) is in no folder of Sources")
    }
    target.path = "Sources/\(folder)/\(target.name)"
}

// SPINE_TESTS=RPCTests,PrimitivesTests keeps only these test targets, so that trying one does not compile all.
if let names = Context.environment["SPINE_TESTS"]?.split(separator: ",").map(String.init) {
    for name in names where !package.targets.contains(where: { $0.isTest && $0.name == name }) {
        fatalError("SPINE_TESTS names '\(name)', which is not a test target")
    }
    package.targets.removeAll { $0.isTest && !names.contains($0.name) }
}
