import Primitives
import struct Foundation.Data
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.Auth` and `spine.v1.Access`, for `spinectl`.
extension SpineClient {
    /// A call that changes the policy. It is never repeated once it has been sent.
    package func changeAccess(_ path: String, _ request: some SwiftProtobuf.Message)
        async throws(SpineError)
    {
        _ = try await call(path, request, Google_Protobuf_Empty.self, repetition: .harmful)
    }

    package func readAccess<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type
    ) async throws(SpineError) -> Response {
        try await call(path, request, type, repetition: .harmless)
    }

    /// The encoded policy with only the caller's roles; nil if the server is etcd.
    package func ownPolicy() async throws(SpineError) -> [UInt8]? {
        try await callWhereImplemented(
            MethodPath.Access.getOwnPolicy, Spine_V1_AccessRequest(), Spine_V1_AccessPolicy.self
        ).map { [UInt8]($0.policy) }
    }

    package func enforcesRecordPolicy() async throws(SpineError) -> Bool {
        try await callWhereImplemented(
            MethodPath.Access.getOwnPolicy, Spine_V1_AccessRequest(), Spine_V1_AccessPolicy.self
        )?.recordPolicy == true
    }

    /// The user of the client's credentials, for messages. It may read their file.
    package var userName: String? { try? credentials?.load().user }

    /// Logs in with the client's credentials.
    package func token() async throws(SpineError) -> String {
        guard let credentials else {
            var error = SpineError(code: .invalidArgument, message: EtcdError.userEmpty.message)
            error.cause = .userMissing
            throw error
        }
        return try await token(for: credentials)
    }

    /// Logs in with other credentials than the client's.
    ///
    /// - Returns: nil if authentication is off.
    package func tokenIfRequired(for credentials: Credentials) async throws(SpineError) -> String? {
        do {
            return try await token(for: credentials)
        } catch {
            guard error.cause == .authenticationOff else { throw error }
            return nil
        }
    }

    private func token(for credentials: Credentials) async throws(SpineError) -> String {
        var request = Etcdserverpb_AuthenticateRequest()
        (request.name, request.password) = try credentials.load()
        return try await readAccess(
            MethodPath.Auth.authenticate, request, Etcdserverpb_AuthenticateResponse.self
        ).token
    }

    /// nil if the server cannot say, like etcd 3.4.
    package func isAuthenticationEnabled() async throws(SpineError) -> Bool? {
        try await callWhereImplemented(
            MethodPath.Auth.status, Etcdserverpb_AuthStatusRequest(),
            Etcdserverpb_AuthStatusResponse.self
        )?.enabled
    }
}

extension SpineClient {
    package func findPatients(_ request: Spine_V1_FindPatientsRequest) async throws(SpineError)
        -> Spine_V1_FindPatientsResponse
    {
        try await readAccess(
            MethodPath.Access.findPatients, request, Spine_V1_FindPatientsResponse.self)
    }
}
