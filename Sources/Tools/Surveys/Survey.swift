import Diagnosis
import Foundation
import WireProtocol

/// What every member of a cluster says about itself. Taking one needs no quorum, and never fails.
package struct Survey: Sendable {
    package struct Member: Sendable {
        /// Without a member list, only the ID and the endpoint as the name.
        package var listed: Etcdserverpb_Member
        package var details: Fact<MemberDetails>
    }

    package let time: Date
    package let members: [Member]
    package var memberListFailure: String?
    package var strayEndpoints: [(endpoint: String, reason: String)] = []

    /// Fetches the details of all members at once.
    ///
    /// - Parameter contacts: one for each of `listed`.
    package init(
        of listed: [Etcdserverpb_Member], through contacts: [Fact<MemberContact>], timeout: Duration
    ) async {
        let details = await Self.concurrently(Array(listed.indices)) {
            index -> Fact<MemberDetails> in
            switch contacts[index] {
            case .failure(let error): return .failure(error)
            case .success(let contact):
                return .success(await MemberDetails.fetch(from: contact, timeout: timeout))
            }
        }
        members = details.map { Member(listed: listed[$0.key], details: $0.value) }.sorted {
            ($0.listed.name, $0.listed.id) < ($1.listed.name, $1.listed.id)
        }
        time = Date()
    }

    package static func concurrently<Key: Hashable & Sendable, Value: Sendable>(
        _ keys: [Key], _ body: @escaping @Sendable (Key) async -> Value
    ) async -> [Key: Value] {
        await withTaskGroup(of: (Key, Value).self) { tasks in
            for key in keys {
                tasks.addTask {
                    let value = await body(key)
                    return (key, value)
                }
            }
            var values: [Key: Value] = [:]
            for await (key, value) in tasks { values[key] = value }
            return values
        }
    }
}

extension Result where Success == String, Failure == Unavailable {
    package var parsed: Fact<MetricSet> {
        flatMap { text in
            Fact<MetricSet> { () throws(Unavailable) in try MetricSet(parsing: text) }
        }
    }
}
