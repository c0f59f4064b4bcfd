import Primitives
import RocksDBShim

/// Gives each encrypted file of the engine its own key. Called from any thread.
///
/// A *label* has 28 bytes. It is stored in the file's header, and identifies the 32-byte key without revealing it.
package protocol FileKeys: Sendable {
    /// A key that was never used before; nil if none can be generated.
    func makeFileKey() -> (label: Bytes, key: Bytes)?
    /// nil if the label is damaged or unknown.
    func fileKey(labelled label: Bytes) -> Bytes?
    /// false if the file needs to be re-encrypted.
    func isCurrent(label: Bytes) -> Bool
}

/// Lets the shim call `FileKeys`.
final class ShimKeys: Sendable {
    let keys: (any FileKeys)?

    init(_ keys: (any FileKeys)?) { self.keys = keys }

    /// Valid while this exists.
    var shim: rocksdb_shim_keys {
        guard keys != nil else { return rocksdb_shim_keys() }
        return rocksdb_shim_keys(
            make: { context, label, key in
                guard let made = fileKeys(context)?.makeFileKey() else { return false }
                store(made.label, at: label, count: Int(rocksdb_shim_label_bytes))
                store(made.key, at: key, count: Int(rocksdb_shim_key_bytes))
                return true
            },
            find: { context, label, key in
                guard let found = fileKeys(context)?.fileKey(labelled: loadLabel(label)) else {
                    return false
                }
                store(found, at: key, count: Int(rocksdb_shim_key_bytes))
                return true
            },
            is_current: { context, label in
                fileKeys(context)?.isCurrent(label: loadLabel(label)) ?? false
            }, context: Unmanaged.passUnretained(self).toOpaque())
    }
}

private func fileKeys(_ context: UnsafeMutableRawPointer?) -> (any FileKeys)? {
    context.flatMap { Unmanaged<ShimKeys>.fromOpaque($0).takeUnretainedValue().keys }
}

private func loadLabel(_ pointer: UnsafePointer<UInt8>?) -> Bytes {
    Bytes(UnsafeBufferPointer(start: pointer, count: Int(rocksdb_shim_label_bytes)))
}

private func store(_ bytes: Bytes, at pointer: UnsafeMutablePointer<UInt8>?, count: Int) {
    precondition(bytes.count == count, "\(bytes.count) bytes instead of \(count)")
    pointer?.update(from: bytes, count: count)
}
