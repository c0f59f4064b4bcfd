/// The targets and who may import whom. A new target is added here first.
enum Rings {
    /// From `docs/ARCHITECTURE.md`. The pure ring imports nothing of the outside but
    /// `pureLibraries`.
    static let pure: [String: Set<String>] = [
        "Primitives": [],
        "Consensus": ["Primitives"],
        "MultiRaft": ["Primitives", "Consensus"],
        "ReplicatedLog": ["Primitives"],
        "RecordModel": ["Primitives"],
        "StorageEngine": ["Primitives"],
        "BoltFile": ["Primitives"],
        "RecordStore": ["Primitives", "RecordModel", "StorageEngine"],
        "Simulation": [
            "Primitives", "Consensus", "MultiRaft", "ReplicatedLog", "RecordModel", "StorageEngine",
            "RecordStore", "Transactions", "Transfers", "JSON",
        ],
        "Transactions": ["Primitives", "RecordModel"],
        "Transfers": ["Primitives", "RecordModel", "Transactions"],
        "JSON": [],
        "Sealing": [],
        "EarlierTerms": ["RecordStore"],
        "Diagnosis": ["Primitives", "MultiRaft"],
        "AccessModel": ["Primitives", "RecordModel", "JSON"],
        "FHIRCore": ["Primitives", "JSON"],
        "FHIRSchema": ["JSON"],
        "SNOMED": ["FHIRCore", "Primitives"],
        "FHIRPath": ["FHIRCore", "FHIRSchema", "JSON"],
        "FHIRValidation": ["FHIRCore", "FHIRPath", "FHIRSchema", "JSON", "XMLReading"],
        "FHIRTerminology": ["FHIRCore", "FHIRPath", "JSON", "SNOMED"],
        "FHIRProfiles": [
            "FHIRCore", "FHIRPath", "FHIRSchema", "FHIRTerminology", "FHIRValidation", "JSON",
        ],
        "FHIRSearch": [
            "FHIRCore", "FHIRPath", "FHIRSchema", "FHIRValidation", "JSON", "Primitives",
            "RecordModel", "RecordStore",
        ],
        "NHSRecords": [
            "RecordModel", "AccessModel", "FHIRCore", "FHIRPath", "FHIRSearch", "FHIRValidation",
            "JSON",
            "Primitives", "FHIRSchema", "XMLReading", "Sealing",
        ],
    ]

    static let pureLibraries: Set = ["Synchronization", "DequeModule", "HeapModule"]

    /// One door for each C library: the module, and the only target that imports it.
    static let doors = [
        "CChecksum": "Primitives",
        "CRocksDB": "RocksDBEngine",
        "RocksDBShim": "RocksDBEngine",
        "COpenSSL": "Cryptography",
        "CZstd": "SnapshotArchive",
        "CZlib": "Gzip",
        "CExpat": "XMLReading",
        "CZip": "TerminologyImport",
        "CJemalloc": "spined",
        "DispatchShim": "spined",
        "CConsoleAssets": "WebConsole",
        "NIOSSL": "TransportSecurity",
        "CYaml": "YAMLReading",
    ]

    static let edge: Set<String> = [
        "RocksDBEngine", "SnapshotArchive", "WireProtocol", "PeerProtocol", "RPC", "ObjectStorage",
        "BearerTokens",
    ]
    /// What the edge itself stands on.
    static let beneathEdge: Set<String> = [
        "TransportSecurity", "ResourceLimits", "Gzip", "Threading", "XMLReading", "Cryptography",
        "YAMLReading", "OutgoingHTTP", "Telemetry", "Coordination", "TimeZones", "TextFiles",
    ]
    /// The store protocol and doctor's survey: above the edge, below the node and the APIs.
    static let store: Set<String> = ["StoreAPI", "Surveys"]
    /// The APIs, each with the targets outside the edge and the store protocol that it may import.
    static let apis: [String: Set<String>] = [
        "Routing": [], "EtcdAPI": ["Routing"], "RecordsAPI": ["Routing"],
        "AccessControl": ["Routing", "AuditTrail", "BackupRepository"],
        "AdminAPI": ["Routing", "BackupRepository", "AccessControl", "AuditTrail"],
        "FHIRAPI": ["FHIRDatabase", "FHIRServer", "AccessControl", "Routing"],
        "NHSStore": ["FHIRDatabase", "FHIRServer"],
        "NHSAPI": ["FHIRDatabase", "FHIRServer", "NHSStore"],
        "WebConsole": [
            "Routing", "AccessControl", "AdminAPI", "BackupRepository", "FHIRAPI", "FHIRDatabase",
            "FHIRServer",
        ],
    ]
    static let shell: Set<String> = [
        "NodeRuntime", "SpineClient", "FHIRDatabase", "FHIRServer", "FHIRTools", "BackupRepository",
        "AuditTrail",
    ]
    /// The recovery tools, each with the others that it may import. The reconciliation checks the
    /// planner, which is the analysis and the undo, so a fault in shared logic would hide itself.
    static let recovery: [String: Set<String>] = [
        "RecoveryRepository": [],
        "RecoveryRestore": ["RecoveryRepository"],
        "RecoveryAnalysis": ["RecoveryRepository", "RecoveryRestore"],
        "RecoveryReconciliation": ["RecoveryRepository", "RecoveryRestore"],
        "RecoveryDrill": ["RecoveryRepository", "RecoveryRestore", "RecoveryAnalysis"],
        "RecoveryUndo": [
            "RecoveryRepository", "RecoveryRestore", "RecoveryAnalysis", "RecoveryReconciliation",
        ],
    ]
    /// Above the shell, for executables.
    static let tools = Set(recovery.keys).union([
        "Migrations", "OperatorTools", "ProductVersion", "TerminologyImport",
    ])
    /// What tests of other packages link: above the shell, like executables.
    static let testing: Set<String> = ["SpineTesting"]
    /// Libraries for services that are built on `SpineClient`.
    static let libraries: Set<String> = ["SpineFHIR", "SpineSigning"]
    static let executables: Set<String> = ["spined", "spinectl", "simulate", "Programs"]

    /// What a target must not know although its ring would let it.
    static let mustNotKnow: [String: Set<String>] = [
        "RocksDBEngine": ["RecordModel", "RecordStore", "Consensus"],
        "SnapshotArchive": ["Consensus", "ReplicatedLog", "RecordStore"],
        "WireProtocol": ["Consensus", "MultiRaft"],
        "RPC": ["SwiftProtobuf", "Gzip", "RecordModel", "RecordStore", "Consensus"],
        "NodeRuntime": ["FHIRCore"],
        // `Protection` there has the planner's rules for holds.
        "RecoveryReconciliation": ["NHSRecords"],
        "SpineClient": [
            "Consensus", "MultiRaft", "PeerProtocol", "StoreAPI", "ReplicatedLog", "RecordStore",
            "StorageEngine",
        ],
        "FHIRDatabase": [
            "Consensus", "ReplicatedLog", "StorageEngine", "NIOHTTP1",
            "OutgoingHTTP",
        ],
        "FHIRServer": ["Consensus", "ReplicatedLog", "StorageEngine"],
        // Without the import, the compiler keeps the handlers from opening a sealed value.
        "NHSAPI": ["Sealing"],
        // Whoever tests a service need not install what a server needs.
        "SpineTesting": ["NodeRuntime", "FHIRServer", "RocksDBEngine", "SnapshotArchive"],
    ]

    static var all: Set<String> {
        Set(pure.keys).union(doors.keys).union(beneathEdge).union(edge).union(shell)
            .union(testing).union(tools).union(executables).union(store).union(apis.keys)
            .union(libraries)
    }

    /// Why `target` may not import `module`; `nil` when it may.
    static func objection(to target: String, importing module: String) -> String? {
        if let door = doors[module] {
            return target == door ? nil : "only \(door) imports \(module): use what it offers"
        }
        if let allowed = pure[target] {
            if allowed.contains(module) || pureLibraries.contains(module) { return nil }
            if all.contains(module) {
                return "\(target) may import \(allowed.sorted()): move what both need down"
            }
            return "the pure ring imports nothing from outside: "
                + (purely[module] ?? "take what it would give as an argument")
        }
        if mustNotKnow[target]?.contains(module) == true {
            return "\(target) must not know \(module): its caller joins them"
        }

        // They take the backups' private keys, so `spined` must not link them, even indirectly.
        if recovery[module] != nil, target != "spinectl" {
            return recovery[target]?.contains(module) == true
                ? nil : "\(target) must not know \(module): see Rings.recovery"
        }

        if module == "SpineFHIR", ["FHIRTools", "RecoveryDrill", "spinectl"].contains(target) {
            return nil
        }
        guard all.contains(module), pure[module] == nil, module != "TextFiles" else { return nil }

        let below: Set<String> =
            if beneathEdge.contains(target) {
                target == "OutgoingHTTP" ? ["Threading", "TransportSecurity"] : []
            } else if edge.contains(target) {
                beneathEdge
            } else if store.contains(target) {
                edge.union(beneathEdge)
            } else if let others = apis[target] {
                edge.union(beneathEdge).union(store).union(others).subtracting([
                    "RocksDBEngine", "PeerProtocol",
                ])
            } else if target == "SpineSigning" {
                ["SpineFHIR", "Cryptography"]
            } else if libraries.contains(target) {
                ["SpineClient", "RPC", "OutgoingHTTP", "TransportSecurity"]
            } else if shell.contains(target) {
                edge.union(beneathEdge).union(store).union(
                    target == "FHIRServer" ? ["FHIRDatabase"] : [])
            } else {
                edge.union(beneathEdge).union(store).union(shell).union(apis.keys).union(tools)
            }
        return below.contains(module)
            ? nil : "\(module) is not below \(target): imports go downwards only"
    }

    /// What stands in for a module that the pure ring must do without.
    static let purely = [
        "Foundation": "Bytes, String and Primitives' codecs; the shell converts at its border",
        "FoundationEssentials": "Bytes, String and Primitives' codecs",
        "Glibc": "a protocol like LogDevice, which the shell meets",
        "Dispatch": "values in, effects out; the shell owns the threads",
        "NIOCore": "Bytes and ArraySlice<UInt8>",
        "Logging": "an effect or an error that says what happened; the shell logs it",
        "Crypto": "Primitives' CRC32C against rot; digests and keys belong to the edge",
    ]
}
