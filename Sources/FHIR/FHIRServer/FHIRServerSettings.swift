import FHIRCore
import FHIRSearch
import FHIRValidation
import RPC
import ResourceLimits
import Telemetry
import TransportSecurity

/// Where the FHIR server listens and what it takes.
package struct FHIRServerSettings: Sendable {
    package var host: String
    /// 0: one that is free, which `FHIRHTTPServer.start` returns.
    package var port: Int
    /// A Unix socket to listen on instead of `host` and `port`.
    package var socketPath: String?
    /// Without a slash at the end, `https://fhir.example.org/fhir`; what full URLs in answers start
    /// with. nil: from the request's Host and forwarding headers.
    package var baseURL: String?
    /// Shared by all bases of a process.
    package var memberOrigins = MemberOrigins()
    /// While true, responses ask the client to close its connection, so that a load balancer can move it.
    package var isShuttingDown: @Sendable () -> Bool = { false }
    /// This base's URL at each member.
    var memberBases: [String] { memberOrigins.all.map { "\($0)/\(mount)" } }
    package var cors = CORSPolicy()
    package var proxies = TrustedProxies()
    package var origins = OriginPolicy()
    /// TLS; nil serves clear text.
    package var security: ServerSecurity?
    /// nil allows every request.
    package var gatekeeper: (any FHIRGatekeeper)?
    /// nil if the server accepts no SMART tokens.
    package var smart: SMARTConfiguration?
    /// The first segment of the base's paths.
    var mount = FHIRBase.builtInName
    /// Supplies the records, gatekeeper and caches of each request's base. nil serves the built-in base only.
    package var bases: (any FHIRBaseDirectory)?
    /// nil for a plain base.
    package var partitioned: PartitionedBase?
    /// The partition whose records and caches are used; nil while serving a request for the whole base.
    package var partition: Int?
    /// The APIs beside `/fhir`.
    package var facades: [any FHIRFacade] = []
    package var limits: FHIRLimits
    /// As the CapabilityStatement names it.
    package var softwareVersion: String
    /// Holds request bodies and unread responses. Shared with the other servers of the process.
    package var memory = MemoryBudget()
    /// Nil: a limiter for `limits.connectionsMax`.
    package var limiter: ConnectionLimiter?
    /// nil if requests are neither logged nor traced.
    package var monitor: RequestMonitor?
    package var subscriptions = SubscriptionSettings()
    package var validation = ValidationMode.strict
    package var zone = LocalZone.utc
    /// Reject dangling local references, and the deletion of a resource that is referred to.
    package var checksReferences = false
    /// Reject unknown parameters unless the client asks for `handling=lenient`.
    package var isStrictByDefault = false
    /// Shared by the listeners and the background work of a base.
    package var caches = FHIRCaches()
    /// Shared by all bases of a process.
    package let metrics = FHIRMetrics()

    package init(
        host: String = "127.0.0.1", port: Int = 0, baseURL: String? = nil,
        security: ServerSecurity? = nil,
        limits: FHIRLimits = FHIRLimits(), softwareVersion: String = "unknown"
    ) {
        self.host = host
        self.port = port
        self.baseURL = baseURL
        self.security = security
        self.limits = limits
        self.softwareVersion = softwareVersion
    }
}

/// `--fhir-validation`.
package enum ValidationMode: String, CaseIterable, Sendable {
    case strict
    /// Store invalid resources, and tell the client.
    case warn
    case off
}

/// What bounds the work and memory of a request, and of all of them together. docs/fhir.md tells
/// clients about each.
package struct FHIRLimits: Sendable {
    /// A larger request body is 413.
    package var bodyBytesMax = 16 << 20
    /// The same for a facade.
    package var facadeBodyBytesMax = 256 << 10
    /// Entries of one transaction or batch; more are 413.
    package var bundleEntriesMax = 10_000
    /// The `ValidationBudget` of one request; beyond it, validation fails as too costly.
    package var validationStepsMax = ValidationBudget.stepsDefault
    /// Entries of one batch that are worked on at a time.
    package var batchConcurrencyMax = 8
    /// Stored bytes that the entries of one batch may read together; further entries are 413.
    package var batchReadBytesMax = 64 << 20
    /// Entries of a search or history page when the client names no `_count`.
    package var pageEntriesDefault = 20
    /// A larger `_count` gets pages of this size.
    package var pageEntriesMax = 1_000
    /// Stored bytes after which a page ends early, with a link to the next.
    package var pageBytesMax = 16 << 20
    /// Seconds after which the page of a search ends early, with a link to the next. What looks for the match of a
    /// conditional interaction is 503 then.
    package var searchSecondsMax = 10
    /// Search parameters of one search; more are 400.
    package var searchClausesMax = 20
    /// Parameters of one search, unknown ones and those for the result included.
    package var queryItemsMax = 1_000
    package var search = SearchLimits()
    /// In a partitioned base: the matches that a page may skip, the runs of one view, and the bytes that it fetches from
    /// other partitions. Beyond them, a request is 400.
    package var partitionedOffsetMax = 10_000
    package var lookupRoundsMax = 200
    package var lookupBytesMax = 128 << 20
    /// Changes that one page of a type's or the system's history looks through.
    package var historyChangesMax = 1_000_000
    /// The audit log names the patients of a count of at most this many resources, if they are at most this many.
    package var auditedCountMax = 1_000
    package var auditedCountPatientsMax = 10
    /// Exports that have neither expired nor been cancelled; a further kick-off is 429.
    package var exportsMax = 1_000
    /// Seconds after which an export expires.
    package var exportSeconds = 86_400
    /// Work on one chunk of an export file, in the units of `SearchLimits.workMax`.
    package var exportChunkWorkMax = 20_000
    /// Conditional references of one transaction, each a search; more are 413.
    package var conditionalReferencesMax = 1_000
    /// How often a write starts over because a record that it depends on was changed meanwhile;
    /// then it is 409.
    package var conflictRetriesMax = 5
    /// The same for the records that the server reads for a write by itself, such as the version whose labels an update
    /// keeps. These retries pause for up to 200 ms.
    package var rereadsMax = 50
    /// Bytes of all requests being worked on, a request without a body counting as
    /// `requestBytesMin`. Beyond, requests wait in the order of their arrival.
    package var admittedBytesMax = 64 << 20
    package var requestBytesMin = 64 << 10
    /// Requests that wait for admission; further ones are 503.
    package var waitingRequestsMax = 1_024
    /// Seconds that a client has to send a body; then it is 408.
    package var bodySecondsMax = 60
    /// A further connection replaces one that has not sent a request yet, or is closed.
    package var connectionsMax = 4_096
    /// Seconds without a byte after which a connection is closed.
    package var idleTimeoutSeconds = 60
    /// Seconds that requests under way have to finish when the server is stopped.
    package var stopSecondsMax = 10

    package init() {}
}
