import SNOMED
import Synchronization

/// Compiled definitions by canonical reference, including the references that were not found.
package final class DefinitionCache<Value: Sendable>: Sendable {
    /// Longer references are looked up each time.
    package static var keyBytesMax: Int { 4096 }

    private let entries = Mutex<[Canonical: Value?]>([:])

    private let entriesMax: Int

    /// Clients choose the URLs, so there is a limit. At the limit the cache starts empty again.
    package init(entriesMax: Int = 4096) { self.entriesMax = entriesMax }

    /// `load` runs without the lock, so it may use the cache. Nothing is kept if it throws.
    package func value(for key: Canonical, load: () throws -> Value?) rethrows -> Value? {
        if let known = entries.withLock({ $0[key] }) { return known }
        let value = try load()
        guard key.description.utf8.count <= Self.keyBytesMax else { return value }
        entries.withLock {
            if $0.count >= entriesMax { $0.removeAll() }
            $0.updateValue(value, forKey: key)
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
    /// This stands in for the release's cache while none is loaded.
    let withoutRelease = ReleaseCache()
    /// It tells this cache's entries from others in a `ReleaseCache`.
    let number: String = String(count.add(1, ordering: .relaxed).newValue)

    private static let count = Atomic<Int>(0)

    package init() {}
}

/// What has been compiled against one release, for all bases. It ends with the release. An entry
/// can have a bit for every concept, so there are few.
final class ReleaseCache: Sendable {
    let compositions = DefinitionCache<Composition>(entriesMax: 256)
    let constraints = DefinitionCache<ConceptConstraint>(entriesMax: 256)

    static func of(_ release: Release) -> ReleaseCache {
        release.derived.withLock {
            let cache: ReleaseCache = $0 as? ReleaseCache ?? ReleaseCache()
            $0 = cache
            return cache
        }
    }
}
