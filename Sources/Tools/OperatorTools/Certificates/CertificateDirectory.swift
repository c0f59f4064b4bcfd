import Cryptography
import Foundation

/// Creates a test cluster's certificates as `NAME.pem` and `NAME-key.pem` in one directory
/// (docs/operations/tls.md).
package struct CertificateDirectory {
    package struct Created: Encodable, Sendable {
        package var purpose: String
        package var name: String
        /// Paths.
        package var certificate: String
        package var key: String
    }

    private let path: String
    private let now: Date
    private var created: [Created] = []
    private var files: [NewFiles.File] = []

    /// Blocks. Reuses the CAs that the directory has, and writes nothing if it throws.
    package static func create(_ plan: CertificatePlan, in path: String, now: Date = Date())
        throws(CertificateToolsError) -> [Created]
    {
        guard !path.isEmpty else { throw CertificateToolsError("--dir must not be empty") }
        var directory = CertificateDirectory(path: path, now: now)
        do {
            try directory.prepare(plan)
        } catch let error as CertificateToolsError {
            throw error
        } catch {
            throw CertificateToolsError("cannot sign the certificates: \(error)")
        }
        try NewFiles.create(directory.files, in: path)
        return directory.created
    }

    private init(path: String, now: Date) {
        self.path = path.hasSuffix("/") ? path : path + "/"
        self.now = now
    }

    private mutating func prepare(_ plan: CertificatePlan) throws {
        let clientCA = try authority("ca", purpose: "client CA")
        if !plan.members.isEmpty {
            let peerCA = try authority("peer-ca", purpose: "peer CA")
            for member in plan.members {
                let hosts = member.peerURLs.map(\.host.alternativeName)
                // Without clientAuth, so that a server's key cannot log in as a user.
                let server = try clientCA.issue(
                    commonName: member.name,
                    alternativeNames: hosts + plan.serverHosts.map(\.alternativeName),
                    usages: [.serverAuth], days: plan.days, now: now)
                try add(server, as: member.name, purpose: "server", name: member.name)
                let bindings = member.peerURLs.map { "URI:\($0.binding)" }
                let peer = try peerCA.issue(
                    commonName: member.name, alternativeNames: hosts + bindings,
                    usages: [.serverAuth, .clientAuth], days: plan.days, now: now)
                try add(peer, as: "peer-\(member.name)", purpose: "peer", name: member.name)
            }
        }
        for name in plan.clients {
            let client = try clientCA.issue(
                commonName: name, alternativeNames: [], usages: [.clientAuth], days: plan.days,
                now: now)
            try add(client, as: name, purpose: "client", name: name)
        }
    }

    private mutating func authority(_ stem: String, purpose: String) throws -> CertificateAuthority
    {
        let (certificate, key) = paths(stem)
        if NewFiles.exists(certificate) || NewFiles.exists(key) {
            return try CertificateAuthority(certificateFile: certificate, keyFile: key, now: now)
        }
        let authority = try CertificateAuthority(name: "Spine test \(purpose)", now: now)
        try add(authority.pair, as: stem, purpose: purpose, name: stem)
        return authority
    }

    private mutating func add(_ pair: KeyPair, as stem: String, purpose: String, name: String)
        throws
    {
        let (certificate, key) = paths(stem)
        let certificateText = try pair.certificate.pem()
        let keyText = try pair.key.pem()
        files.append(NewFiles.File(path: certificate, text: certificateText, mode: 0o644))
        files.append(NewFiles.File(path: key, text: keyText, mode: 0o600))
        created.append(Created(purpose: purpose, name: name, certificate: certificate, key: key))
    }

    private func paths(_ stem: String) -> (certificate: String, key: String) {
        ("\(path)\(stem).pem", "\(path)\(stem)-key.pem")
    }
}
