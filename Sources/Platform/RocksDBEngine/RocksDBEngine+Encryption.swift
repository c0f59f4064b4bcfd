import RocksDBShim
import StorageEngine

/// Re-encryption of an engine that was opened with `FileKeys`. It runs beside reads, writes and compactions.
extension RocksDBEngine {
    /// A table or MANIFEST in clear text, or under a key that is no longer current.
    package struct StaleFile: Hashable, Sendable {
        package var path: String
        package var bytes: Int
        /// false for a file that is unfinished, staged, obsolete or not the engine's: it can only be waited for.
        package var canBeReencrypted = false
    }

    /// Once this is empty, no file of the engine needs an earlier key, even after a crash.
    ///
    /// - Parameter others: further directories with RocksDB's files; missing ones are skipped.
    package func staleFiles(alsoIn others: [String] = []) throws(StorageError) -> [StaleFile] {
        requireEncryption()
        // Staged files first: they move to the engine's directory, and never back.
        var found = try staleFiles(in: gatheringDirectory)
        let own = try staleFiles(in: directory)
        let live = Set(tables.map { Self.name(of: $0.path) })
        for var file in own {
            let name = Self.name(of: file.path)
            file.canBeReencrypted = live.contains(name) || name.hasPrefix("MANIFEST-")
            found.append(file)
        }
        for other in others { found += try staleFiles(in: other) }
        return found
    }

    /// Replaces the file with a copy under the current key, atomically. One call at a time.
    ///
    /// - Parameter proceed: called with the size of each piece copied, and may block; false abandons the copy.
    package func reencrypt(
        _ file: StaleFile, proceed: @escaping (Int) -> Bool
    ) throws(StorageError) {
        requireEncryption()
        precondition(file.canBeReencrypted, "\(file.path) cannot be re-encrypted")
        let callback = Callback(proceed)
        let status = withExtendedLifetime(callback) {
            rocksdb_shim_reencrypt(
                handle, Self.name(of: file.path),
                { context, bytes in
                    guard let context else { return false }
                    return Unmanaged<Callback>.fromOpaque(context).takeUnretainedValue().call(bytes)
                }, Unmanaged.passUnretained(callback).toOpaque())
        }
        try check(status, directory)
    }

    private func staleFiles(in path: String) throws(StorageError) -> [StaleFile] {
        var files: [StaleFile] = []
        let status = withUnsafeMutablePointer(to: &files) { target in
            rocksdb_shim_stale_files(
                handle, path,
                { context, path, bytes in
                    guard let path else { return }
                    let file = StaleFile(path: String(cString: path), bytes: Int(bytes))
                    context?.assumingMemoryBound(to: [StaleFile].self).pointee.append(file)
                }, UnsafeMutableRawPointer(target))
        }
        try check(status, path)
        return files
    }

    private static func name(of path: String) -> String {
        String(path.split(separator: "/").last ?? "")
    }

    private func requireEncryption() {
        requireOpen()
        precondition(keys.keys != nil, "RocksDBEngine: opened without keys")
    }
}

private final class Callback {
    let call: (Int) -> Bool
    init(_ call: @escaping (Int) -> Bool) { self.call = call }
}
