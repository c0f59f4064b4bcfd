import FHIRCore
import FHIRSearch
import ResourceLimits
import Synchronization

/// The configuration of one base on one member.
package struct DatabaseSettings: Sendable {
    /// Without a slash at the end, `https://fhir.example.org/fhir`; what full URLs in answers start
    /// with. nil: from the request's Host and forwarding headers.
    package var baseURL: String?
    /// Shared by all bases of a process.
    package var memberOrigins = MemberOrigins()
    /// `baseURL` before `of` has changed it.
    private var builtInURL: String?
    /// nil allows every request.
    package var gatekeeper: (any FHIRGatekeeper)?
    /// The first segment of the base's paths.
    package var mount = FHIRBase.builtInName
    /// Supplies the records, gatekeeper and caches of each request's base. nil serves the built-in base only.
    package var bases: (any FHIRBaseDirectory)?
    /// nil for a plain base.
    package var partitioned: PartitionedBase?
    /// For background work: the partition whose records and caches these are.
    package var partition: Int?
    /// For a call from another base, which access control does not stop if this one is closed.
    var isCalled = false
    package var limits = FHIRLimits()
    /// Holds request bodies and unread responses. Shared with the other servers of the process.
    package var memory = MemoryBudget()
    package var validation = ValidationMode.strict
    /// Set by `--sandbox`: the data is invented, so the clinical rules warn instead of refusing.
    package var isSandbox = false
    package var zone = LocalZone.utc
    /// Reject dangling local references, and the deletion of a resource that is referred to.
    package var checksReferences = false
    /// Shared by the listeners and the background work of a base.
    package var caches = FHIRCaches()
    /// The base that holds each service's records about patients.
    package var serviceBases: [RecordOwner: String] = [:]
    /// The base that holds the directory of organisations.
    package var directoryBase: String?
    /// nil has no terminology release.
    package var releases: (any ReleaseSource)?
    /// Shared by all bases of a process.
    package let rules: any ServiceRules
    /// What the background work of `rules` needs of the cluster's settings. Only they read it.
    package var serviceSettings: (any Sendable)?
    /// nil without a document bucket.
    package var documents: DocumentSettings?
    package var retention: [RetentionRule] = [.notes()]
    /// Shared by all bases of a process.
    package let metrics = DatabaseMetrics()

    package init(rules: any ServiceRules) { self.rules = rules }

    /// The settings of one base, from those of the built-in base.
    package func of(_ base: FHIRBase, isCalled: Bool = false) -> DatabaseSettings {
        var settings = self
        settings.isCalled = isCalled
        (settings.mount, settings.gatekeeper, settings.caches) = (
            base.name, base.gatekeeper, base.caches
        )
        (settings.partitioned, settings.partition) = (base.partitioned, base.partition)
        settings.bases = base.directory ?? bases
        if base.name != FHIRBase.builtInName {
            (settings.builtInURL, settings.baseURL) = (builtInURL ?? baseURL, url(of: base.name))
        }
        return settings
    }

    /// The base whose records were moved into this one.
    var movedFrom: String? { partitioned?.movedFrom.withLock { $0 } }

    private func url(of name: String) -> String? {
        (builtInURL ?? baseURL).map {
            name == FHIRBase.builtInName ? $0 : "\(FHIRBase.root(of: $0))/\(name)"
        }
    }

    /// nil unless the records have been moved here from a base with another name.
    package var formerBase: FormerBase? {
        guard let name = movedFrom, name != mount else { return nil }
        return FormerBase(name: name, configuredURL: url(of: name))
    }

    /// As `SearchView.localBases`.
    package func localBases(_ base: String) -> [String] {
        formerBase?.url(beside: base).map { [base, $0] } ?? [base]
    }

    /// This base's URL, for one that may have been stored before a move.
    package func presentBase(_ stored: String) -> String {
        guard let former = formerBase, !stored.hasSuffix("/" + mount) else { return stored }
        return "\(FHIRBase.root(of: stored, mount: former.name))/\(mount)"
    }

    package var services: BaseServices { BaseServices(self) }

    /// The base whose Patients say who a person is; nil if no service is the registry.
    package var registryBase: String? { serviceBases.first { $0.key.role == .registry }?.value }
}

/// `--fhir-validation`.
package enum ValidationMode: String, CaseIterable, Sendable {
    case strict
    /// Store invalid resources, and tell the client.
    case warn
    case off
}
