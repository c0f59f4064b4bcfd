import AccessModel
import FHIRSearch
import RecordModel
import RecordStore
import Synchronization

/// The services as one base sees them. It is worked out once, because most requests consult it.
package final class BaseServices: Sendable {
    package let rules: any ServiceRules
    /// The services whose records about patients are in this base, in the order of their roles.
    package let owners: [RecordOwner]
    /// nil if the base's own Patients are the registry's. A view also heeds `isFollowed`.
    let remoteRegistry: (owner: RecordOwner, base: String)?
    private let mount: String
    private let formerName: String?

    init(_ settings: borrowing DatabaseSettings) {
        var owners: [RecordOwner] = []
        var registry: (owner: RecordOwner, base: String)?
        // Moved records keep their protection until the setting names this base.
        let former: String? = settings.movedFrom
        let isNamed: Bool = settings.serviceBases.values.contains(settings.mount)
        for (owner, base) in settings.serviceBases {
            if base == settings.mount || base == former { owners.append(owner) }
            // A service that is bound to this base asks the registry that the setting names, which may have another copy.
            if owner.role == .registry, base != settings.mount, base != former || isNamed {
                registry = (owner, base)
            }
        }
        owners.sort { $0.role < $1.role }
        (rules, self.owners) = (settings.rules, owners)
        (remoteRegistry, mount, formerName) = (registry, settings.mount, former)
    }

    package var isEmpty: Bool { owners.isEmpty }

    /// nil unless that service's records are in this base.
    func owner(_ role: RecordOwner.Role) -> RecordOwner? { owners.first { $0.role == role } }

    func has(_ role: RecordOwner.Role) -> Bool { owners.contains { $0.role == role } }
}

extension BaseServices: RegistryLink {
    /// A service's patients are always the registry's.
    package func isFollowed(in view: SearchView) throws -> Bool {
        guard isEmpty else { return true }
        let stored: Record? =
            if let reads = view.partitions {
                try reads.definitions().versions[BasePatients.key]?.content
            } else {
                try view.reader.record(BasePatients.key)
            }
        return BasePatients(stored: stored?.value) == .nhs
    }

    package func patientURLs(beside base: String) -> [String] {
        let published = (remoteRegistry?.owner ?? owner(.registry))?.publicBase
        var urls: [String] = published.map { [$0.origin + $0.path] } ?? []
        if !base.isEmpty {
            let root: String = FHIRBase.root(of: base, mount: mount)
            // Links to the built-in base outlast the registry's move out of it.
            let names = Set(remoteRegistry.map { [$0.base, FHIRBase.builtInName] } ?? [])
            urls += published.map { [root + $0.path] } ?? []
            urls += names.filter { $0 != mount && $0 != formerName }.map { "\(root)/\($0)" }
        }
        return urls.map { $0 + "/Patient" }
    }
}
