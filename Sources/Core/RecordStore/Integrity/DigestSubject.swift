import RecordModel

/// Rows whose digest every replica can compute.
package enum DigestSubject: Hashable, Sendable {
    case piece(KeyPiece)
    case changes(after: Revision, through: Revision)
}

/// How many voters have the same digest of a `DigestSubject`.
package struct ReplicaAgreement: Hashable, Sendable {
    package var agreeing: Int
    package var differing: Int
    package var voters: Int

    package init(agreeing: Int, differing: Int = 0, voters: Int) {
        self.agreeing = agreeing
        self.differing = differing
        self.voters = voters
    }

    package var isMajority: Bool { agreeing > voters / 2 }
}

extension RecordReader {
    /// nil if this replica has not applied the revisions yet, or has erased their history.
    package func digest(of subject: DigestSubject) throws(RecordStoreError) -> LogicalDigest? {
        switch subject {
        case .piece(let piece): return try digest(of: piece)
        case .changes(let after, let through):
            do throws(RecordReadFailure) {
                return try exportChanges(after: after, through: through).digest
            } catch {
                guard case .store(let failure) = error else { return nil }
                throw failure
            }
        }
    }
}
