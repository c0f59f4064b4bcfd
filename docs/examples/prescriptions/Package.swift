// swift-tools-version: 6.2

import PackageDescription

// git.example.org is a placeholder. Write your repository's URL here, or set SPINE_PACKAGE_URL.
let spine =
    Context.environment["SPINE_PACKAGE_URL"] ?? "https://git.example.org/spine-record-store.git"

let package = Package(
    name: "prescriptions",
    dependencies: [.package(url: spine, branch: "main")],
    targets: [
        .executableTarget(
            name: "prescriptions",
            dependencies: [
                .product(name: "SpineFHIR", package: "spine-record-store"),
                .product(name: "SpineSigning", package: "spine-record-store"),
            ])
    ]
)
