import Logging
import NodeRuntime
import RecordModel
import RocksDBEngine
import StorageEngine

/// Converts the data directory of an earlier release, before the member opens a port (docs/decisions/0060-one-version.md).
///
/// 1. A step changes only this member's files, and never a row: replicas stop at different log positions, and must
///    reach equal states by applying the same entries.
/// 2. A step can be interrupted anywhere and repeated. The mark is written last.
/// 3. Release 0.5.0 can open the result.
package enum Migration {
    /// Blocks. A refusal by the check leaves the directory as it was.
    package static func run(_ configuration: NodeConfiguration, check: UpgradeCheck, logger: Logger)
        throws(ConfigurationError)
    {
        guard let directory = try StoppedDirectory(configuration) else { return }
        let isMigrated: Bool = try directory.isMigrated()
        if !isMigrated {
            _ = try directory.keys()
            try check.run(directory, configuration, logger: logger)
        }
        do {
            try directory.locked {
                // Also after the mark, because an operator may have moved the state onto a volume by hand.
                try VolumeLayout.nestState(of: directory, logger: logger)
                guard !isMigrated else { return }
                try partitionTables(of: directory, logger: logger)
                try directory.markMigrated()
                guard let level = directory.level else { return }
                logger.notice("migrated the data directory", metadata: ["level": "\(level)"])
            }
        } catch {
            throw ConfigurationError(
                "--data-dir \(directory.path) cannot be converted for this release: \(error). "
                    + "Check the disk and its free space. The next start continues the conversion")
        }
    }

    /// Releases up to 0.3.0 wrote a table's filter and index as one block each, which a lookup reads whole.
    private static func partitionTables(of directory: StoppedDirectory, logger: Logger) throws {
        do {
            guard let engine = try directory.openEngine() else { return }
            let rewritten: Result<Void, any Error> = Result {
                var tables: [RocksDBEngine.UnpartitionedTable] = try engine.unpartitionedTables()
                while let table = tables.first {
                    logger.notice(
                        "rewriting the tables of an earlier release",
                        metadata: ["left": "\(tables.count)"])
                    try engine.rewrite(table)
                    let live: Set<RocksDBEngine.TableFile> = Set(engine.tables)
                    tables.removeAll { !live.contains($0.file) }
                }
            }
            let closed: Result<Void, any Error> = Result { try engine.close() }
            try rewritten.get()
            try closed.get()
        } catch let error as StorageError {
            guard case .corruption = error else { throw error }
            // The node finds the damage too, and replaces the whole state with that of the other members.
            logger.warning("not converting a damaged state", metadata: ["error": "\(error)"])
        }
    }
}
