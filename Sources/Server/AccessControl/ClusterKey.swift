import Cryptography
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// A signing key that all members share, in the `system` keyspace (docs/formats/access.md, "Key succession").
package enum ClusterKey: String, CaseIterable, Sendable {
    case backup, audit

    package struct Stored: Sendable {
        fileprivate let seed, succession: Bytes
        /// Holds until the key is rotated.
        let isCurrent: Compare
        /// Any client could read it before authentication was enabled.
        let isExposed: Bool

        /// - Parameter known: an earlier result, which saves deriving the public key if the seed is the same.
        package func key(reusing known: SigningKey? = nil) throws -> SigningKey {
            var key: SigningKey =
                if let known, Crypto.areEqual(known.seed, seed) { known } else {
                    try SigningKey(seed: seed)
                }
            key.succession = try KeySuccession(decoding: succession)
            return key
        }
    }

    private var seedKey: Bytes { Bytes("\(rawValue)/signing-key".utf8) }
    private var successionKey: Bytes { seedKey + "/succession".utf8 }
    private var exposedKey: Bytes { seedKey + "/exposed".utf8 }
    private var isAbsent: Compare {
        Compare(range: .key(seedKey), relation: .equal, target: .version(0))
    }

    /// nil before its first use.
    package func read(_ reader: RecordReader) throws(RecordReadFailure) -> Stored? {
        guard let seed = try reader.record(seedKey) else { return nil }
        return Stored(
            seed: seed.value, succession: try reader.record(successionKey)?.value ?? [],
            isCurrent: Compare(
                range: .key(seedKey), relation: .equal, target: .modRevision(seed.modRevision)),
            isExposed: try reader.record(exposedKey) != nil)
    }

    func read(_ mode: ReadMode, from store: any Store) async throws(NodeError) -> Stored? {
        try await store.systemRead(mode) { reader throws(RecordReadFailure) in try read(reader) }
    }

    /// Creates the key at its first use.
    ///
    /// - Parameter store: without access control.
    package func current(_ mode: ReadMode = .linearizable, in store: any Store) async throws
        -> Stored
    {
        while true {
            if let stored = try await read(mode, from: store) { return stored }
            let put = PutRequest(key: seedKey, value: try SigningKey.generate().seed)
            _ = try await store.write(
                TxnRequest(compares: [isAbsent], success: [.put(put)]), .system)
        }
    }

    /// Part of the transaction that enables authentication, so that no crash loses the rotation.
    var markingAsExposed: Operation {
        .txn(
            TxnRequest(
                compares: [isAbsent], success: [],
                failure: [.put(PutRequest(key: exposedKey, value: []))]))
    }

    func replacing(_ old: Stored, with new: SigningKey) -> TxnRequest {
        TxnRequest(
            compares: [old.isCurrent],
            success: [
                .put(PutRequest(key: seedKey, value: new.seed)),
                .put(PutRequest(key: successionKey, value: new.succession.encoded)),
                .deleteRange(DeleteRangeRequest(range: .key(exposedKey))),
            ])
    }
}
