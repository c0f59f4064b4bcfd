import AccessControl
import BearerTokens
import Foundation
import NIOCore
import WireProtocol

extension BearerVerifier {
    /// Checks the tokens of the client port.
    var forRecords: ProviderCaller.Verifier {
        { [self] token, eventLoop, completion in
            if let claims = known(token, base: Audience.records) {
                return completion(.success(ProviderCaller(claims)))
            }
            Task {
                let verdict: ProviderCaller.Verdict = await verify(token, base: Audience.records)
                    .map { ProviderCaller($0) }.mapError { EtcdError($0) }
                eventLoop.execute { completion(verdict) }
            }
        }
    }
}

extension ProviderCaller {
    /// A later expiry would overflow a deadline.
    private static let lifetimeSecondsMax: Double = 1e9

    fileprivate init(_ claims: VerifiedToken) {
        let left: Double =
            claims.expiry + VerifiedToken.leewaySeconds - Date().timeIntervalSince1970
        self.init(
            actor: claims.actor, roles: claims.recordsRoles,
            expiry: .now() + .milliseconds(Int64(min(left, Self.lifetimeSecondsMax) * 1_000)))
    }
}

extension EtcdError {
    fileprivate init(_ error: BearerError) {
        self = error.isUnavailable ? .notApplied(error.description) : .invalidAuthToken
        if !error.isUnavailable { detail = error.description }
    }
}
