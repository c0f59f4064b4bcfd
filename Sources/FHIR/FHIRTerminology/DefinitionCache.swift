import Synchronization

/// Compiled definitions by canonical reference, including the references that were not found.
package final class DefinitionCache<Value: Sendable>: Sendable {
    /// Clients choose the URLs, so there is a limit. At the limit the cache starts empty again.
    package static var entriesMax: Int { 4096 }
    /// Longer references are looked up each time.
    package static var keyBytesMax: Int { 1024 }

    private let entries = Mutex<[Canonical: Value?]>([:])

    package init() {}

    /// `load` runs without the lock, so it may use the cache. Nothing is kept if it throws.
    package func value(for key: Canonical, load: () throws -> Value?) rethrows -> Value? {
        if let known = entries.withLock({ $0[key] }) { return known }
        let value = try load()
        guard key.description.utf8.count <= Self.keyBytesMax else { return value }
        entries.withLock {
            if $0.count >= Self.entriesMax { $0.removeAll() }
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

    package init() {}
}
