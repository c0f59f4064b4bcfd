import Logging
import BearerTokens
import FHIRServer

/// Admits the requests that carry a valid bearer token. It neither throttles nor audits.
package struct BearerGatekeeper: FHIRGatekeeper {
    private let makeVerifier: @Sendable (Logger) throws -> BearerVerifier?
    private var verifier: BearerVerifier?

    /// It admits nobody until it is started.
    package init(makeVerifier: @escaping @Sendable (Logger) throws -> BearerVerifier?) {
        self.makeVerifier = makeVerifier
    }

    package func started(logger: Logger) throws -> BearerGatekeeper {
        var started = self
        started.verifier = try makeVerifier(logger)
        return started
    }

    package func admit(_ request: FHIRAdmissionRequest) async -> Result<FHIRAdmission, FHIRDenial> {
        guard let verifier else {
            return .failure(FHIRDenial(.unavailable, "The node is starting"))
        }
        guard let token = request.bearerToken else {
            return .failure(
                FHIRDenial(.unauthenticated, "Send an access token as Authorization: Bearer TOKEN"))
        }
        return await verifier.verify(token)
            .map { FHIRAdmission(actor: $0.actor, grant: $0.grant) }
            .mapError {
                FHIRDenial($0.isUnavailable ? .unavailable : .unauthenticated, $0.description)
            }
    }

    package func authorizeExpunge(_ admission: FHIRAdmission, resource: String) -> FHIRDenial? {
        nil
    }

    package func record(_ event: FHIRAuditEvent, _ admission: FHIRAdmission) -> FHIRDenial? { nil }
}
