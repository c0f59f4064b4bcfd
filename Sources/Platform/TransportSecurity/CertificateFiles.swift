import Glibc
import NIOSSL

/// A certificate with its intermediates and its key, as two PEM files.
package struct CertificateFiles: Hashable, Sendable {
    /// The certificate first, then what leads from it to an authority.
    package var certificate: String
    package var key: String

    package init(certificate: String, key: String) {
        self.certificate = certificate
        self.key = key
    }

    /// Both files as they are now. Blocks.
    ///
    /// - Throws: when one cannot be read, is no PEM, or when the key is not the certificate's.
    func load() throws(TransportSecurityError) -> LoadedCertificate {
        let stamps = [FileStamp(of: certificate), FileStamp(of: key)]
        let chain = try Self.certificates(in: certificate)
        let privateKey = try PEMFile.read(key, holding: "private key") {
            try NIOSSLPrivateKey(bytes: $0, format: .pem)
        }
        let loaded = LoadedCertificate(chain: chain, key: privateKey, stamps: stamps)
        // Handshakes would fail one by one otherwise, and say nothing of the reason.
        do {
            _ = try NIOSSLContext(
                configuration: .makeServerConfiguration(
                    certificateChain: loaded.chainSources, privateKey: loaded.keySource))
        } catch {
            throw TransportSecurityError(
                "\(key) is not the key of the certificate in \(certificate): \(ErrorText.describe(error))"
            )
        }
        return loaded
    }

    /// Whether the files are others than those that were loaded. Blocks, though never for long.
    func haveChanged(since loaded: LoadedCertificate) -> Bool {
        [FileStamp(of: certificate), FileStamp(of: key)] != loaded.stamps
    }

    static func certificates(in file: String) throws(TransportSecurityError) -> [NIOSSLCertificate]
    {
        let found = try PEMFile.read(file, holding: "certificates", NIOSSLCertificate.fromPEMBytes)
        guard !found.isEmpty else {
            throw TransportSecurityError("\(file) holds no certificate in PEM")
        }
        return found
    }
}

/// What was in the files when they were read last.
struct LoadedCertificate: Sendable {
    var chain: [NIOSSLCertificate]
    var key: NIOSSLPrivateKey
    var stamps: [FileStamp?]

    var chainSources: [NIOSSLCertificateSource] { chain.map { .certificate($0) } }
    var keySource: NIOSSLPrivateKeySource { .privateKey(key) }
}

/// Tells a file from the one that replaces it, whether it is written in place or renamed.
struct FileStamp: Hashable, Sendable {
    private var inode: UInt64
    private var size: Int64
    private var seconds: Int
    private var nanoseconds: Int

    /// nil: there is no such file.
    init?(of path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        inode = UInt64(status.st_ino)
        size = Int64(status.st_size)
        seconds = status.st_mtim.tv_sec
        nanoseconds = status.st_mtim.tv_nsec
    }
}
