import SNOMED
import Synchronization

/// Compiled definitions by canonical reference, including the references that were not found.
package final class DefinitionCache<Value: Sendable>: Sendable {
    /// Longer references are looked up each time.
    package static var keyBytesMax: Int { 4096 }

    private let entries = Mutex<(values: [Canonical: Value?], weight: Int)>(([:], 0))
    private let weightMax: Int
    private let weight: @Sendable (Value) -> Int

    /// Clients choose the URLs, so there is a limit. At the limit the cache starts empty again.
    package init(weightMax: Int = 4096, weight: @escaping @Sendable (Value) -> Int = { _ in 1 }) {
        (self.weightMax, self.weight) = (weightMax, weight)
    }

    /// `load` runs without the lock, so it may use the cache. Nothing is kept if it throws.
    package func value(for key: Canonical, load: () throws -> Value?) rethrows -> Value? {
        if let known = entries.withLock({ $0.values[key] }) { return known }
        let value = try load()
        guard key.description.utf8.count <= Self.keyBytesMax else { return value }
        let added: Int = value.map(weight) ?? 1
        entries.withLock {
            if $0.weight + added > weightMax { $0 = ([:], 0) }
            $0.values.updateValue(value, forKey: key)
            $0.weight += added
        }
        return value
    }
}

/// Parsed code systems and value sets for one state of the stored definitions. Threads can share
/// it. Replace it with a new one when a CodeSystem or ValueSet is written or deleted.
package final class TerminologyCache: Sendable {
    let codeSystems = DefinitionCache<CodeSystem>()
    let valueSets = DefinitionCache<ValueSet>()
    /// A value set that depends on the release is nil here, and is kept by that release.
    let compositions = DefinitionCache<Composition>()
    /// The same for requests with versions or supplements, which clients can vary without end.
    let variants = DefinitionCache<Composition>(weightMax: 64)
    /// This stands in for the release's cache while none is loaded.
    let withoutRelease = ReleaseCache()
    /// It tells this cache's entries from others in a `ReleaseCache`.
    let number: String = String(count.add(1, ordering: .relaxed).newValue)

    private static let count = Atomic<Int>(0)

    package init() {}
}

/// What has been compiled against one release, for all bases. It ends with the release. An entry's
/// weight is about the number of its sets that have a bit for every concept.
final class ReleaseCache: Sendable {
    let compositions = DefinitionCache<Composition>(weightMax: 256) { composition in
        composition.clauses.flatMap(\.conditions).reduce(1 + composition.imported.count) {
            if case .constraint(let constraint) = $1 { $0 + constraint.keptSetCount } else { $0 }
        }
    }
    let constraints = DefinitionCache<ConceptConstraint>(weightMax: 256) { 1 + $0.keptSetCount }

    static func of(_ release: Release) -> ReleaseCache {
        release.derived.withLock {
            let cache: ReleaseCache = $0 as? ReleaseCache ?? ReleaseCache()
            $0 = cache
            return cache
        }
    }
}
