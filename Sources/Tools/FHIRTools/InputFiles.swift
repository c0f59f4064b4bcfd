import TextFiles
import Foundation

/// Expands the paths of a command line.
enum InputFiles {
    /// The lower-case extension, after removing `.gz`.
    static func format(of path: String) -> String {
        var parts = name(of: path).lowercased().split(separator: ".").dropFirst()
        if parts.last == "gz" { parts.removeLast() }
        return parts.last.map(String.init) ?? ""
    }

    static func name(of path: String) -> String {
        path.split(separator: "/").last.map(String.init) ?? path
    }

    static func isDirectory(_ path: String) -> Bool { kind(of: path) == S_IFDIR }

    private static func kind(of path: String) -> mode_t? {
        status(of: path).map { $0.st_mode & S_IFMT }
    }

    private static func status(of path: String) -> stat? {
        var status = stat()
        return path != "-" && stat(path, &status) == 0 ? status : nil
    }

    /// Calls `body` for each document of the files, and of the directories in name order. A file that has several names is
    /// read once, and the events of an export's log are skipped.
    ///
    /// - Parameter exclude: the reason to skip a directory entry, given its name.
    /// - Parameter unparsed: as in `DocumentReader`, except for `.json` files, whose lines may need `Document.unwrap`.
    static func read(
        _ paths: [String], encoding: TextFile.Encoding = .utf8, notify: @escaping NoticeHandler,
        takesLongBinaries: Bool = false,
        exclude: (String) -> String? = { _ in nil },
        unparsed: ((String, Int, [UInt8]) throws -> Void)? = nil,
        _ body: @escaping (Document) throws -> Void
    ) throws {
        for path in paths where path != "-" && kind(of: path) == nil {
            throw ToolError.system("cannot read \(path)")
        }
        // By device and inode.
        var visited: [[UInt64]: String] = [:]
        func skip(_ path: String, _ reason: String) {
            notify(Notice(.skipped, Origin(file: path), reason))
        }
        func visit(_ path: String) throws {
            if let status = status(of: path) {
                let identity = [UInt64(status.st_dev), UInt64(status.st_ino)]
                if let first = visited[identity] {
                    let kind = isDirectory(path) ? "directory" : "file"
                    return skip(path, "the \(kind) was already read, as \(first)")
                }
                visited[identity] = path
            }
            guard isDirectory(path) else {
                var log = ExportLog()
                let parser = DocumentReader(file: path) { item in
                    switch item {
                    case .document(let document):
                        if !log.takes(document, notify: notify) { try body(document) }
                    case .notice(let notice): notify(notice)
                    }
                }
                var reader = parser
                reader.encoding = encoding
                if let unparsed, format(of: path) != "json" {
                    reader.unparsed = { file, line, text in
                        try log.hasEvents
                            ? parser.parse(text, line: line) : unparsed(file, line, text)
                    }
                }
                reader.takesLongBinaries = takesLongBinaries && format(of: path) != "json"
                return try reader.read { ByteStream(file: try OpenFile(reading: path)) }
            }
            guard let names = try? FileManager.default.contentsOfDirectory(atPath: path) else {
                return notify(Notice(.error, Origin(file: path), "cannot list the directory"))
            }
            for name in names.sorted() {
                let child = path.hasSuffix("/") ? path + name : "\(path)/\(name)"
                if name.hasPrefix(".") {
                    skip(child, "hidden file")
                } else if let reason = exclude(name) {
                    skip(child, reason)
                } else if isDirectory(child) {
                    try visit(child)
                } else if !["json", "ndjson", "jsonl", "xml"].contains(format(of: name)) {
                    skip(child, "not a .json, .ndjson, .jsonl or .xml file")
                } else if let kind = kind(of: child), kind != S_IFREG {
                    skip(child, "not a regular file")
                } else {
                    try visit(child)
                }
            }
        }
        for path in paths { try visit(path) }
    }
}
