import Logging
import Primitives
import RecordModel
import RecordStore

extension MembershipManager {
    /// Returns once a member that has just joined has what the others have: until then its clients
    /// would wait for every answer. All other nodes serve at once.
    ///
    /// - Parameter isEmpty: whether this member had committed nothing when it was opened.
    func caughtUp(isEmpty: Bool) async {
        guard !origin.isFounder, isEmpty else { return }
        var lastSaid = ContinuousClock.now
        for keyspace in GroupSetup.keyspaces(of: origin) {
            while keeper.mayWait {
                let read = await reads.read(keyspace, isProbe: true) {
                    _ throws(RecordReadFailure) in
                }
                if case .success = read { break }
                if ContinuousClock.now - lastSaid > .seconds(5) {
                    lastSaid = .now
                    logger.notice(
                        "catching up before clients are served",
                        metadata: [
                            "keyspace": "\(keyspace)",
                            "applied": "\(stores[keyspace.group]?.appliedIndex ?? .zero)",
                        ])
                }
                // A node that is no member yet hears of no leader.
                try? await Task.sleep(for: .milliseconds(100))
            }
        }
    }
}
