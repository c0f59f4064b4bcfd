import TextFiles
import Foundation

/// The environment variables and shared files from which AWS tools take their settings.
package struct AWSEnvironment: Sendable {
    private let variables: [String: String]

    package init(_ variables: [String: String] = ProcessInfo.processInfo.environment) {
        self.variables = variables
    }

    /// nil if the variable is unset or empty.
    subscript(name: String) -> String? {
        variables[name].map { $0.trimmingCharacters(in: .whitespacesAndNewlines) }
            .flatMap { $0.isEmpty ? nil : $0 }
    }

    var profileName: String { self["AWS_PROFILE"] ?? "default" }

    /// A profile's settings; those of the credentials file take precedence. Reads both files.
    ///
    /// - Parameter name: nil for the selected one.
    func profile(_ name: String? = nil) throws(ObjectStoreError) -> [String: String] {
        let profileName = name ?? profileName
        func section(_ variable: String, _ file: String, _ names: [String]) throws(ObjectStoreError)
            -> [String: String]
        {
            guard let path = self[variable] ?? self["HOME"].map({ "\($0)/.aws/\(file)" }),
                FileManager.default.isReadableFile(atPath: path)
            else { return [:] }
            do { return Self.section(names, in: try TextFile.read(path, bytesMax: 16 << 20)) } catch
            {
                throw ObjectStoreError("\(error)")
            }
        }
        let names = ["profile \(profileName)"] + (profileName == "default" ? ["default"] : [])
        return try section("AWS_CONFIG_FILE", "config", names)
            .merging(section("AWS_SHARED_CREDENTIALS_FILE", "credentials", [profileName])) { $1 }
    }

    static func section(_ names: [String], in text: String) -> [String: String] {
        let blank = CharacterSet.whitespaces
        var (settings, isWanted) = ([String: String](), false)
        for raw in text.split(whereSeparator: \.isNewline) {
            let line = raw.trimmingCharacters(in: blank)
            if line.hasPrefix("[") {
                let name = line.dropFirst().prefix { $0 != "]" }.split(separator: " ")
                isWanted = names.contains(name.joined(separator: " "))
            } else if isWanted, line.first != "#", line.first != ";",
                let equals = line.firstIndex(of: "=")
            {
                settings[line[..<equals].trimmingCharacters(in: blank).lowercased()] =
                    line[equals...].dropFirst().trimmingCharacters(in: blank)
            }
        }
        return settings
    }

    func region() throws(ObjectStoreError) -> String? {
        if let region = self["AWS_REGION"] ?? self["AWS_DEFAULT_REGION"] { return region }
        return try profile()["region"]
    }

    /// - Parameter service: `S3` or `STS`.
    func endpoint(of service: String) throws(ObjectStoreError) -> String? {
        if let url = self["AWS_ENDPOINT_URL_\(service)"] ?? self["AWS_ENDPOINT_URL"] { return url }
        return try profile()["endpoint_url"]
    }
}
