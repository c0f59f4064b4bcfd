import JSON
import NIOHTTP1

extension FHIRClient {
    /// - Throws: `outcomeUnknown` with the last response's status, if an attempt may have been applied and the later
    ///   ones did not settle that.
    func send(_ request: Request) async throws(FHIRError) -> Response {
        var sent: Request = request
        // A search must fail on an unknown parameter, rather than return more than was meant.
        sent.headers.add(name: "Prefer", value: "return=representation, handling=strict")
        do {
            return try await transport.send(sent) { reply throws(Attempts.Failure) in
                try Self.interpret(reply, to: request)
            }
        } catch let failure {
            let last: FHIRError = failure.error
            throw failure.mayBeApplied && !request.isSettled(by: last)
                ? last.leavingOutcomeUnknown : last
        }
    }

    /// - Parameter target: relative to the base, and percent-encoded.
    package func json(at target: String) async throws(FHIRError) -> JSONValue {
        try await send(.get(target)).body.value
    }

    private static func interpret(_ received: Reply, to request: Request)
        throws(Attempts.Failure) -> Response
    {
        let status = received.status
        let body = Result { () throws(FHIRError) -> FHIRJSON in
            guard let bytes = received.body else {
                throw .invalid("larger than \(Transport.responseBytesMax) bytes")
            }
            return status == 204 ? .null : try FHIRJSON(parsing: bytes)
        }
        switch (status, body) {
        case (200..<300, .success(let json)):
            return Response(
                status: status, headers: received.headers, body: json,
                followsLostResponse: received.followsLostResponse)
        case (200..<300, .failure(let error)):
            throw Attempts.Failure(
                error: FHIRError(.invalidResponse, "the response is \(error.message)"),
                kind: .broken, mayBeApplied: true)
        default:
            // A proxy's error page is not JSON, and the status says enough.
            let json = if case .success(let json) = body { json } else { FHIRJSON.null }
            throw Attempts.Failure(
                status: status, headers: received.headers, body: json, isFacade: request.isFacade)
        }
    }
}
