import EarlierTerms
import Consensus
import Logging
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine

/// What a start finds on the disk, and what it tells the operator when that cannot be trusted.
extension NodeStorage {
    /// The log, and what it holds of each seat.
    ///
    /// - Parameter hasPeers: damage does not keep the node from starting then: what is lost is named, and comes
    ///   back from the others (docs/formats/log-segment.md, "Salvage").
    /// - Parameter firstTerm: of a new log. It must not be below the term of a restored state.
    static func openLog(
        _ directory: DataDirectory, _ configuration: NodeConfiguration, seats: [GroupID],
        hasPeers: Bool, firstTerm: Term, logger: Logger
    ) throws(ConfigurationError) -> (ReplicatedLog, [GroupID: RecoveredGroup]) {
        let device: FileLogDevice
        do throws(LogDeviceError) {
            device = try FileLogDevice(
                directory: directory.logPath, reserve: directory.logReserve)
            directory.holds(device)
        } catch {
            throw ConfigurationError("--data-dir: \(error)")
        }
        let identity = LogIdentity(
            cluster: directory.identity.cluster, node: directory.identity.node)
        let settings = LogSettings(
            segmentBytes: configuration.logSegmentBytes,
            requireExisting: directory.identity.isInitialized, salvagesDamage: hasPeers)
        let log: ReplicatedLog
        var groups: [GroupID: RecoveredGroup]
        do throws(LogError) {
            let report: RecoveryReport
            (log, groups, report) = try recoverLog(
                device, identity, settings, cipher: directory.keys.map(LogCipher.init))
            tell(report, logger)
            // Before that, nothing has been promised. Should a crash have come in between, they begin once more.
            let beginning: [GroupID] = directory.identity.isInitialized ? [] : seats
            var first = HardState()
            first.term = firstTerm
            try log.append(
                beginning.map { GroupAppend(group: $0, isReset: true, hardState: first) })
            try log.sync()
            for group in beginning {
                groups[group] = RecoveredGroup(group: group)
                groups[group]?.hardState = first
            }
            let forgotten = try log.declareComplete(seats: seats)
            groups.merge(forgotten) { _, lost in lost }
            try log.removeFreeSegments()
        } catch {
            let advice =
                switch error {
                case .corruption, .missing:
                    hasPeers ? Replacement.steps(for: identity.node) : Replacement.restoration
                case .device, .foreign, .unsupportedVersion, .poisoned, .unavailable, .tooLarge:
                    "check the disk, and that the right volume is mounted"
                }
            throw ConfigurationError(
                "\(error). This node must neither vote nor serve from \(directory.logPath): "
                    + "nothing in it was changed; \(advice)")
        }
        // A group goes on without a replica that has forgotten something, but not without its only one.
        let forgetful = groups.values.filter(\.isUntrusted).map(\.group).sorted()
        guard hasPeers || forgetful.isEmpty else {
            throw ConfigurationError(
                "the log has lost entries of groups \(forgetful). This node must neither vote "
                    + "nor serve from \(directory.logPath): \(Replacement.restoration)")
        }
        return (log, groups)
    }

    private static func recoverLog(
        _ device: FileLogDevice, _ identity: LogIdentity, _ settings: LogSettings,
        cipher: LogCipher?
    ) throws(LogError) -> (
        log: ReplicatedLog, groups: [GroupID: RecoveredGroup], report: RecoveryReport
    ) {
        do throws(LogError) {
            return try ReplicatedLog.open(
                device: device, identity: identity, settings: settings, cipher: cipher)
        } catch {
            // An earlier salvage may have left records of peers to be desired. They have gone since, and no
            // entry is lost.
            guard case .corruption(let lack) = error, lack.reason == .repairPending,
                lack.damage.allSatisfy({ $0.indexes == nil })
            else { throw error }
            var settings = settings
            settings.salvagesDamage = true
            return try ReplicatedLog.open(
                device: device, identity: identity, settings: settings, cipher: cipher)
        }
    }

    private static func tell(_ report: RecoveryReport, _ logger: Logger) {
        if let tail = report.tornTail {
            logger.notice(
                "discarded unsynced writes at the end of the log",
                metadata: [
                    "segment": "\(tail.segment)", "offset": "\(tail.offset)",
                    "bytes": "\(tail.droppedBytes)",
                ])
        }
        if let first = report.salvaged.first {
            logger.error(
                "the log is damaged: the lost entries will be fetched from the other members; check the disk",
                metadata: ["places": "\(report.salvaged.count)", "first": "\(first)"])
        }
    }

    /// The state as the disk has it. Where the engine cannot be opened or a shard does not say where it
    /// stands, a new one takes its place, for other members to fill.
    ///
    /// - Parameters:
    ///   - mark: what is to be taken from them; durably so where this adds to it.
    ///   - mergingLeaves: bytes of the reserve that merging tables leaves to the log and to flushes.
    static func openState(
        _ directory: DataDirectory, _ mark: inout RebuildMark, keyspaces: [KeyspaceID],
        settings: RocksDBSettings,
        mergingLeaves: UInt64, hasPeers: Bool, logger: Logger
    ) throws(ConfigurationError) -> (RocksDBEngine, KeyspaceRegistry) {
        directory.restrictPermissions(logger: logger)
        let replicas = try ReplicaList.read(in: directory.path)
        var isAnew = false
        if mark.isEverything {
            try beginAnew(directory, &mark, keyspaces)
            isAnew = true
        }
        while true {
            do throws(RecordStoreError) {
                let (engine, stores) = try openStores(
                    directory, keyspaces, replicas, settings, mergingLeaves: mergingLeaves,
                    createIfMissing: isAnew || !directory.identity.isInitialized)
                if !mark.groups.contains(.system) { try checkMembership(stores) }
                for group in mark.groups { stores[group]?.setTrust(.distrusted) }
                return (engine, stores)
            } catch {
                let isDamage =
                    if case .storage(.corruption) = error { true } else { error.isDamageToShard }
                guard isDamage, hasPeers, !isAnew else {
                    throw ConfigurationError(
                        "--data-dir: the state in \(directory.statePath) cannot be opened: \(error)"
                    )
                }
                logger.critical(
                    "the state is damaged: moving it aside and rebuilding it from the other members; check the disk",
                    metadata: ["path": "\(directory.statePath)", "why": "\(error)"])
                try beginAnew(directory, &mark, keyspaces)
                isAnew = true
            }
        }
    }

    /// Whom to ask for another state stands in this one: it must be readable.
    private static func checkMembership(
        _ stores: KeyspaceRegistry
    ) throws(RecordStoreError) {
        guard let reader = try stores[.system]?.makeReader() else { return }
        do throws(RecordReadFailure) {
            _ = try MembershipRecords.read(reader)
        } catch {
            if case .store(let failure) = error { throw failure }
        }
    }

    /// A crash in between begins once more.
    private static func beginAnew(
        _ directory: DataDirectory, _ mark: inout RebuildMark, _ keyspaces: [KeyspaceID]
    ) throws(ConfigurationError) {
        mark.isEverything = true
        try mark.write(in: directory.path)
        try directory.setStateAside()
        // Table files are counted from the first again.
        try ScrubPlace.write(nil, in: directory.path, keys: directory.keys)
        mark = RebuildMark(isEverything: false, groups: Set(keyspaces.map(\.group)))
        try mark.write(in: directory.path)
    }

    private static func openStores(
        _ directory: DataDirectory, _ keyspaces: [KeyspaceID], _ replicas: ReplicaList,
        _ settings: RocksDBSettings,
        mergingLeaves: UInt64,
        createIfMissing: Bool
    ) throws(RecordStoreError) -> (RocksDBEngine, KeyspaceRegistry) {
        var settings = settings
        settings.createIfMissing = createIfMissing
        let engine: RocksDBEngine
        let reserve = directory.reserve
        do throws(StorageError) {
            engine = try RocksDBEngine.open(
                directory: directory.statePath, settings: settings, keys: directory.keys,
                makeRoom: { bytes, isUrgent in
                    reserve.release(bytes, keeping: isUrgent ? 0 : mergingLeaves)
                })
        } catch {
            throw .storage(error)
        }
        let stores: KeyspaceRegistry = [:]
        for keyspace in keyspaces {
            stores.insert(
                try RecordStore(
                    engine: engine, group: keyspace.group, keyspace: keyspace,
                    startRevision: replicas.startRevision(of: keyspace),
                    startsClosed: replicas.startsClosed(keyspace), retiredTerms: .fhir))
        }
        return (engine, stores)
    }
}
