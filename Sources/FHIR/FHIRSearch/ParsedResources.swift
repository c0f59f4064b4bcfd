import JSON
import Primitives
import RecordModel
import Synchronization

/// The resources that one request has parsed, so that its later views and runs need not parse them again.
package final class ParsedResources: Sendable {
    /// Of stored JSON. Further resources are parsed each time.
    private static let bytesMax = 512 << 10

    private let state = Mutex((resources: SmallCache<Bytes, Resource>(), bytes: 0))

    package init() {}

    fileprivate func resource(
        _ record: Record, at position: VersionPosition, form: Resource.Form,
        charge: Resource.Charge?
    )
        throws -> Resource?
    {
        // The key may have another version, or be in another base.
        if let known = state.withLock({ $0.resources[record.key] }), known.record == record {
            return known.position == position ? known : Resource(known, at: position)
        }
        guard
            let resource = try Resource(
                checking: record, position: position, form: form, charge: charge)
        else {
            return nil
        }
        state.withLock { state in
            guard state.bytes + record.value.count <= Self.bytesMax else { return }
            state.bytes += record.value.count
            state.resources.set(resource, for: record.key)
        }
        return resource
    }
}

/// Where a view gets the memory for the resources that it parses.
package protocol ViewMemory: AnyObject {
    /// - Returns: an object that keeps the bytes charged while it lives.
    func hold(_ bytes: Int) throws -> (any AnyObject & Sendable)?
}

extension Resource {
    /// A view or a response that parses no more than this is not charged for the trees.
    package static let unchargedBytes: Int = 16 << 10

    /// The memory of a record's JSON values, without their strings.
    package static func valueBytes(of record: Record) -> Int {
        64 * record.value.withUnsafeBytes(\.valueMarkCount)
    }
}

extension SearchView {
    /// For a record that is about to be parsed: its text, its strings and its values.
    package func charge(for record: Record) throws -> Resource.Charge? {
        parsedBytes += record.value.count
        guard parsedBytes > Resource.unchargedBytes else { return nil }
        return try memory?.hold(2 * record.value.count + Resource.valueBytes(of: record))
    }

    func parse(_ record: Record, at position: VersionPosition, form: Resource.Form = .tree) throws
        -> Resource?
    {
        checkForReview(record.key)
        let charge: Resource.Charge? = try charge(for: record)
        guard let parsed else {
            return try Resource(checking: record, position: position, form: form, charge: charge)
        }
        return try parsed.resource(record, at: position, form: form, charge: charge)
    }
}
