import TextFiles
import Foundation

extension SpineClient {
    /// A user's name and password. The client logs in at each endpoint when it first needs to, and again whenever its
    /// token has expired. A client with a certificate whose common name is a user's needs none of this.
    public struct Credentials: Sendable, CustomStringConvertible, CustomReflectable {
        private enum Source: Sendable {
            case given(user: String, password: String)
            case file(String)
        }

        package static let fileBytesMax = 4_096
        private let source: Source

        public init(user: String, password: String) {
            source = .given(user: user, password: password)
        }

        /// A file with one line, `user:password`. It is read again for each login, so it can be replaced while the
        /// client runs.
        ///
        /// - Throws: `invalidArgument`, if it cannot be read now.
        public init(file path: String) throws(SpineError) {
            let (user, password) = try Self.read(path)
            // A pipe, such as `<(pass show spine)`, can be read only once.
            let values = try? URL(filePath: path).resolvingSymlinksInPath().resourceValues(
                forKeys: [.isRegularFileKey])
            let isRegular = values?.isRegularFile == true
            source = isRegular ? .file(path) : .given(user: user, password: password)
        }

        /// `SPINE_USER` and `SPINE_PASSWORD`, or the file that `SPINE_CREDENTIALS_FILE` names; nil if none is set.
        ///
        /// - Throws: `invalidArgument`, if they are incomplete or both forms are set.
        public static func fromEnvironment(
            _ environment: [String: String] = ProcessInfo.processInfo.environment
        ) throws(SpineError) -> Credentials? {
            func value(_ name: String) -> String? {
                environment[name].flatMap { $0.isEmpty ? nil : $0 }
            }
            switch (value("SPINE_CREDENTIALS_FILE"), value("SPINE_USER"), value("SPINE_PASSWORD")) {
            case (nil, nil, nil): return nil
            case (let path?, nil, nil): return try Credentials(file: path)
            case (nil, let user?, let password?): return Credentials(user: user, password: password)
            default:
                throw SpineError(
                    code: .invalidArgument,
                    message:
                        "set either SPINE_CREDENTIALS_FILE, or both SPINE_USER and SPINE_PASSWORD")
            }
        }

        /// Never the password.
        public var description: String {
            switch source {
            case .given(let user, _): "credentials of \(user)"
            case .file(let path): "credentials in \(path)"
            }
        }

        public var customMirror: Mirror { Mirror(self, children: []) }

        /// May block: reads the file.
        func load() throws(SpineError) -> (user: String, password: String) {
            switch source {
            case .given(let user, let password): (user, password)
            case .file(let path): try Self.read(path)
            }
        }

        private static func read(_ path: String) throws(SpineError) -> (
            user: String, password: String
        ) {
            let parts = try secretLine(in: path).utf8.split(
                separator: UInt8(ascii: ":"), maxSplits: 1)
            guard parts.count == 2 else {
                throw SpineError(
                    code: .invalidArgument, message: "\(path) must hold one line, user:password")
            }
            return (
                String(decoding: parts[0], as: UTF8.self), String(decoding: parts[1], as: UTF8.self)
            )
        }

        /// The only line of a file, without the white space around it, which editors add unseen.
        package static func secretLine(in path: String, bytesMax: Int = fileBytesMax)
            throws(SpineError) -> String
        {
            func refusal(_ reason: String) -> SpineError {
                SpineError(code: .invalidArgument, message: "\(path) \(reason)")
            }
            let text: String
            do { text = try TextFile.read(path, bytesMax: bytesMax) } catch {
                throw SpineError(code: .invalidArgument, message: "\(error)")
            }
            let lines = text.split(whereSeparator: \.isNewline).filter {
                !$0.allSatisfy { $0.isWhitespace || $0 == "\u{1A}" }
            }
            guard lines.count == 1 else { throw refusal("must hold exactly one line") }
            return lines[0].trimmingCharacters(in: .whitespaces)
        }

    }
}
