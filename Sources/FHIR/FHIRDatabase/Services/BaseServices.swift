import FHIRSearch
import Synchronization

/// The services as one base sees them. It is worked out once, because most requests consult it.
package final class BaseServices: Sendable {
    package let rules: any ServiceRules
    /// The services whose records about patients are in this base, in the order of their roles.
    package let owners: [RecordOwner]
    /// nil if the base's own Patients stand for the registry. A base of no service is a tenant's, and never asks it.
    let remoteRegistry: (owner: RecordOwner, base: String)?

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
        remoteRegistry = owners.isEmpty ? nil : registry
    }

    package var isEmpty: Bool { owners.isEmpty }

    /// nil unless that service's records are in this base.
    func owner(_ role: RecordOwner.Role) -> RecordOwner? { owners.first { $0.role == role } }

    func has(_ role: RecordOwner.Role) -> Bool { owners.contains { $0.role == role } }
}
