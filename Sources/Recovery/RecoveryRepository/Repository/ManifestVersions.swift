import BackupRepository
import Cryptography
import ObjectStorage

/// Chooses among the versions of a manifest's object (docs/formats/repository.md, "Chain rules").
struct ManifestVersions: Sendable {
    typealias Choice = (listed: ListedManifest, stored: StoredManifest)

    private let listed: ListedManifest
    private let trust: Trust
    private let first: Result<StoredManifest, BackupProblem>
    /// The first later version that is valid and trusted, if `first` is not.
    private var fallback: Choice?

    init(reading listed: ListedManifest, from store: any ObjectStore, trust: Trust) async throws {
        (self.listed, self.trust) = (listed, trust)
        do {
            first = .success(try await listed.read(from: store))
        } catch let problem as BackupProblem {
            first = .failure(problem)
        }
        guard trusted == nil else { return }
        fallback = try await trust.first(of: listed.next, in: store)
    }

    private var trusted: StoredManifest? {
        fallback?.stored
            ?? (try? first.get()).flatMap {
                trust.objection(to: $0.signer, of: listed) == nil ? $0 : nil
            }
    }

    /// - Parameter successor: of the next object that is listed.
    /// - Throws: the first version's `BackupProblem`, if no version will do.
    func choose(before successor: ManifestVersions?, in store: any ObjectStore) async throws
        -> Choice
    {
        let link = successor?.trusted?.manifest.previous
        if let link, link.sequence == listed.sequence, link.sha256 != (try? first.get())?.sha256,
            let named = try await listed.next?.first(in: store, where: { $0.sha256 == link.sha256 })
        {
            return named
        }
        // A successor that skips this number was written while the object was invalid.
        if let fallback, link?.sequence ?? .max >= listed.sequence { return fallback }
        return (listed, try first.get())
    }
}
