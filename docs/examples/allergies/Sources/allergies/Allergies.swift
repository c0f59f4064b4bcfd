import Foundation
import SpineClient

struct Allergy: Codable {
    var substance: String
    var isSevere: Bool
}

/// Records an allergy, then prints all allergies of that patient.
struct Allergies {
    static func main() async {
        let arguments = Array(CommandLine.arguments.dropFirst())
        guard arguments.count == 3 || arguments.dropFirst(3) == ["severe"] else {
            fail("usage: allergies HOST:PORT[,HOST:PORT…] NHS-NUMBER SUBSTANCE [severe]")
        }
        do {
            var settings = SpineClient.Settings()
            settings.credentials = try .fromEnvironment()
            if let path = ProcessInfo.processInfo.environment["SPINE_CA_FILE"] {
                settings.security = SpineClient.Security(authorities: path)
            }
            let client = try SpineClient(
                endpoints: arguments[0].split(separator: ",").map(String.init), settings: settings)

            let prefix = "allergy/\(arguments[1])/"
            let allergy = Allergy(substance: arguments[2], isSevere: arguments.count == 4)
            try await client.put(prefix + allergy.substance, json: allergy)
            for entry in try await client.entries(prefix: prefix, as: Allergy.self) {
                print(entry.value.substance + (entry.value.isSevere ? " (severe)" : ""))
            }
            await client.close()
        } catch {
            fail("allergies: \(error)")
        }
    }

    private static func fail(_ message: String) -> Never {
        FileHandle.standardError.write(Data("\(message)\n".utf8))
        exit(1)
    }
}
