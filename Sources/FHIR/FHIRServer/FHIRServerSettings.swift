import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import RPC
import ResourceLimits
import Telemetry
import TransportSecurity

/// Where the FHIR server listens and what it takes.
@dynamicMemberLookup
package struct FHIRServerSettings: Sendable {
    package var database: DatabaseSettings
    package var host: String = "127.0.0.1"
    /// 0: one that is free, which `FHIRHTTPServer.start` returns.
    package var port: Int
    /// A Unix socket to listen on instead of `host` and `port`.
    package var socketPath: String?
    /// While true, responses ask the client to close its connection, so that a load balancer can move it.
    package var isShuttingDown: @Sendable () -> Bool = { false }
    /// False while a service's base is being changed, and for a request that began before it changed. After true, call
    /// `endWrite` once the write has ended.
    package var beginWrite: @Sendable (RecordOwner, _ base: String) -> Bool = { _, _ in true }
    package var endWrite: @Sendable (RecordOwner) -> Void = { _ in }
    package var cors = CORSPolicy()
    package var proxies = TrustedProxies()
    package var origins = OriginPolicy()
    /// TLS; nil serves clear text.
    package var security: ServerSecurity?
    /// For the bases that `smartByBase` lacks; nil if no issuer serves them.
    package var smart: SMARTConfiguration?
    package var smartByBase: [String: SMARTConfiguration] = [:]
    /// The APIs beside `/fhir`.
    package var facades: [any FHIRFacade] = [] {
        didSet {
            for facade in facades {
                if facade.service.role == .directory {
                    database.directoryBase = facade.base
                } else {
                    database.serviceBases[facade.service] = facade.base
                }
            }
        }
    }
    /// As the CapabilityStatement names it.
    package var softwareVersion: String
    package var softwareCommit = "unknown"
    /// Nil: a limiter for `limits.connectionsMax`.
    package var limiter: ConnectionLimiter?
    /// nil if requests are neither logged nor traced.
    package var monitor: RequestMonitor?
    package var subscriptions = SubscriptionSettings()
    /// Shared by all bases of a process.
    package let metrics: FHIRMetrics
    package let updates = SettingsUpdates()

    package init(
        rules: any ServiceRules, port: Int = 0, baseURL: String? = nil,
        softwareVersion: String = "unknown"
    ) {
        var database = DatabaseSettings(rules: rules)
        self.port = port
        database.baseURL = baseURL
        self.database = database
        metrics = FHIRMetrics(database)
        self.softwareVersion = softwareVersion
    }

    package subscript<Value>(dynamicMember path: WritableKeyPath<DatabaseSettings, Value>) -> Value
    {
        get { database[keyPath: path] }
        set { database[keyPath: path] = newValue }
    }

    /// The settings of one base, from those of the built-in base.
    package func of(_ base: FHIRBase) -> FHIRServerSettings {
        var settings = self
        settings.database = database.of(base)
        settings.facades = facades.filter { $0.base == base.name }
        return settings
    }
}
