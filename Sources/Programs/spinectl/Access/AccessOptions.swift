import AccessModel
import ArgumentParser
import Foundation
import Primitives
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// What the verbs of `auth`, `user`, `role`, `audit` and `approval` share.
struct AccessOptions: ParsableArguments {
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    /// For the verbs that concern the whole cluster.
    func refuseKeyspace() throws {
        guard connection.namedKeyspace == nil else {
            throw ValidationError("--keyspace does not apply to this command")
        }
    }

    /// - Parameter done: printed on success.
    func change(
        _ path: String, _ request: some SwiftProtobuf.Message, usesKeyspace: Bool = false,
        done: String
    ) async throws {
        if !usesKeyspace { try refuseKeyspace() }
        try await connection.run { try await $0.changeAccess(path, request) }
        try output.print(line: done, json: ["result": done])
    }

    func policy() async throws -> Policy {
        try refuseKeyspace()
        return try await connection.run { try await $0.policy() }
    }
}

extension SpineClient {
    func policy() async throws -> Policy {
        let response = try await readAccess(
            MethodPath.Access.getPolicy, Spine_V1_AccessRequest(), Spine_V1_AccessPolicy.self)
        guard let policy = try? Policy(decoding: Bytes(response.policy)) else {
            throw SpineError(
                code: .protocolViolation,
                message: "the cluster's policy cannot be decoded; use a newer spinectl")
        }
        return policy
    }
}

/// A new password never appears on a command line.
struct PasswordOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "A file with the new password on one line; - is standard input. (default: ask)",
            valueName: "file"))
    var passwordFile: String?

    func password(for user: String) throws -> String {
        if let passwordFile {
            return try Self.read(passwordFile, of: user, option: "--password-file")
        }
        guard isatty(STDIN_FILENO) == 1 else {
            throw ValidationError(
                "give --password-file FILE, or --password-file - to read standard input")
        }
        func ask(_ prompt: String) -> String? { getpass(prompt).map { String(cString: $0) } }
        let typed = [ask("Password of \(escaped(user)): "), ask("Again: ")]
        guard let password = typed[0], password == typed[1] else {
            throw refusal("the passwords differ")
        }
        return password
    }

    static func read(_ path: String, of user: String = Policy.rootUser, option: String) throws
        -> String
    {
        let line: String
        do {
            line = try SpineClient.Credentials.secretLine(in: path == "-" ? "/dev/stdin" : path)
        } catch {
            throw refusal("\(option): \(error)")
        }
        guard !line.hasPrefix("\(user):") else {
            throw refusal(
                "\(option): \(path) starts with the user's name and a colon, like a credentials file; it must hold only the password"
            )
        }
        return line
    }
}

/// A client's text in a table. Control and formatting characters are escaped, so that it cannot forge a line.
func escaped(_ text: String) -> String { CSV.escaped(text) }
